"""Turns the values of a feed line into Python's own types."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Callable
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc).replace(tzinfo=None)
# Python's calendar starts with the year 1. It repeats every 400 years, which lets the year 0 be printed.
_FOUR_CENTURIES = timedelta(days=146_097)


def _since_1970(value: int | str, unit: timedelta, *, is_date: bool = False) -> date | str:
    """A date that Python cannot hold is a string, as the server prints it."""
    if isinstance(value, str):
        return value
    try:
        moment = _EPOCH + unit * value
    except OverflowError:
        later = _EPOCH + _FOUR_CENTURIES + unit * value
        return "0000" + str(later.date() if is_date else later)[4:]
    return moment.date() if is_date else moment


def _timestamp(value: str) -> datetime | str:
    """The zero TIMESTAMP stays a string."""
    if not value.endswith("Z"):
        return value
    whole, _, fraction = value[:-1].partition(".")
    return datetime.fromisoformat(f"{whole}.{fraction:0<6}+00:00")


_DECODERS: dict[str, Callable[[Any], object]] = {
    "decimal": Decimal,
    "date": lambda days: _since_1970(days, timedelta(days=1), is_date=True),
    "time": lambda micros: timedelta(microseconds=micros),
    "datetime-ms": lambda millis: _since_1970(millis, timedelta(milliseconds=1)),
    "datetime-us": lambda micros: _since_1970(micros, timedelta(microseconds=1)),
    "timestamp": _timestamp,
    "bits": lambda text: int.from_bytes(b64decode(text), "little"),
    "bytes": b64decode,
    "geometry": lambda shape: {**shape, "wkb": b64decode(shape["wkb"])},
}


def native_row(row: dict[str, Any] | None, types: dict[str, str] | None) -> dict[str, Any] | None:
    """Returns a copy of the row in which the columns that `types` names are decoded."""
    if row is None or not types:
        return row
    decoded = dict(row)
    for column, name in types.items():
        if row.get(column) is not None and name in _DECODERS:
            decoded[column] = _DECODERS[name](row[column])
    return decoded
