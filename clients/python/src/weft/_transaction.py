"""What a feed gives, and how lines become that."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from ._errors import NodeFailure, error_of
from ._native import native_row


@dataclass
class Change:
    """A changed row, or a statement."""

    op: str
    """`c`, `u`, `d`; `r` for an existing row of a copy; `t` for TRUNCATE; `ddl` for other statements."""
    schema: str | None
    table: str | None
    """Like `schema`, None only for some statements."""
    key: dict[str, Any] | None
    """The primary key by column. None for a table without one, and for `t` and `ddl`."""
    before: dict[str, Any] | None
    after: dict[str, Any] | None
    envelope: dict[str, Any] = field(repr=False)
    """The whole line, with `source`, and `ddl` for a statement."""


@dataclass
class Unreceived:
    """The changes with this `source.origin`, and a `source.scn` from `first` to `last`. SCNs compare as text."""

    origin: str
    first: str
    last: str


@dataclass
class Failover:
    """The feed continues at another site. Changes may repeat, so apply them as upserts."""

    from_instance: str
    to_instance: str
    unreceived: list[Unreceived]
    """What was read from `from_instance`, and may not have reached `to_instance`."""

    def lacks(self, change: Change) -> bool:
        """Whether `to_instance` may lack this change, which was read before the failover."""
        source = change.envelope["source"]
        # A copied row does not say where it was written.
        return source["instance"] == self.from_instance and any(
            each.first <= source["scn"] <= each.last and (change.op == "r" or source["origin"] == each.origin)
            for each in self.unreceived
        )


@dataclass
class Transaction:
    """A whole transaction or, without changes, only a position."""

    changes: list[Change]
    position: str
    """As `after`, it gives what follows this transaction, at any node."""
    copying: bool
    """Whether existing rows are still to come."""
    failover: Failover | None = None
    """Set in the first transaction after a failover, which has no changes."""


def transactions(lines: Iterable[bytes]) -> Iterator[Transaction]:
    """One for each END and POSITION of one answer. Changes that no END follows are dropped."""
    changes: list[Change] = []
    for text in lines:
        try:
            line = json.loads(text.decode())
            status = line.get("status")
            if status is None:
                changes.append(_change(line))
                continue
            if status == "ERROR":
                raise error_of(line["code"], line)
            if status not in ("END", "POSITION"):
                continue
            position = line["position"]
            failover = _failover(line["failover"]) if "failover" in line else None
        except (ValueError, LookupError, AttributeError, TypeError) as error:
            # Passing over it could lose a row. Its text stays out of the log: it may be somebody's data.
            raise NodeFailure(f"the node sent an invalid feed line ({type(error).__name__})") from None
        if not isinstance(position, str) or not position:
            raise NodeFailure(f"the node sent a line with the status {status} but no position")
        if changes and status == "POSITION":
            raise NodeFailure("the node sent a position line in the middle of a transaction")
        yield Transaction(changes, position, line.get("copying") is True, failover)
        changes = []


def _failover(notice: dict[str, Any]) -> Failover:
    unreceived = [Unreceived(each["origin"], each["first"], each["last"]) for each in notice["unreceived"]]
    return Failover(notice["from"], notice["to"], unreceived)


def _change(line: dict[str, Any]) -> Change:
    source = line["source"]
    op = "ddl" if "ddl" in line else line["op"]
    key, before, after = (native_row(line.get(part), line.get("types")) for part in ("key", "before", "after"))
    return Change(op, source.get("db"), source.get("table"), key, before, after, line)
