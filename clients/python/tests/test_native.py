"""Tests the option that gives values as Python's own types."""

from datetime import date, datetime, timedelta, timezone
from decimal import Decimal

import weft
from scripted import ScriptedTest, end, line, stream

MOMENT = datetime(2026, 1, 31, 9, 30, 0, 120_000, timezone.utc)
CASES = [
    ("decimal", "-1.50", Decimal("-1.50")),
    ("date", -1, date(1969, 12, 31)),
    ("date", "2026-00-00", "2026-00-00"),
    ("date", -719_163, "0000-12-31"),
    ("time", -1, timedelta(microseconds=-1)),
    ("datetime-ms", 1_769_851_800_120, MOMENT.replace(tzinfo=None)),
    ("datetime-us", 1_769_851_800_120_000, MOMENT.replace(tzinfo=None)),
    ("timestamp", "2026-01-31T09:30:00.12Z", MOMENT),
    ("timestamp", "0000-00-00 00:00:00", "0000-00-00 00:00:00"),
    ("bits", "AQI=", 513),
    ("bytes", "AP8=", b"\x00\xff"),
    ("bytes", None, None),
    ("geometry", {"wkb": "AQ==", "srid": None}, {"wkb": b"\x01", "srid": None}),
    ("of a later release", 7, 7),
]


class NativeValues(ScriptedTest):
    def test_each_type_is_decoded_in_the_key_and_the_row(self) -> None:
        rows = [
            line(op="c", key={"v": value}, after={"v": value, "n": 1}, types={"v": name}, source={})
            for name, value, _ in CASES
        ]
        node = self.node(stream(*rows, end("p")))
        changes = next(weft.feed(node.url, "orders", native=True)).changes
        self.assertIn("format=debezium-typed", node.requests[0].path)
        self.assertEqual([change.after for change in changes], [{"v": case[2], "n": 1} for case in CASES])
        self.assertEqual([change.key for change in changes], [{"v": case[2]} for case in CASES])
        self.assertEqual([change.envelope["after"]["v"] for change in changes], [case[1] for case in CASES])
