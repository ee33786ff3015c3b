#!/usr/bin/env python3
"""Keeps SQLite tables equal to those of a feed: sqlite_copy.py NODE[,NODE...] FEED FILE [NODE[,NODE...] FEED]...

The rows of shop.orders are in the table "shop.orders". The position is in `weft_position`, written in the
same transaction as the rows: killed at any moment and started again, it applies each change once.
The token is taken from WEFT_TOKEN.

A column is added when the first row has it, and is NULL in rows that have not changed since, whatever its
default. Of statements only TRUNCATE is followed: after one that rewrites rows, begin with a new FILE.

The arguments after FILE name other sites to fail over to. The keys of the last 100,000 changes are then kept
in `weft_recent`. After a failover, `weft_unreceived` lists those that the new site may not have received.
"""

import json
import logging
import os
import sqlite3
import sys

import weft

RECENT_CHANGES = 100_000


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


def stored(value):
    # SQLite's integers are signed, and it would round a larger one.
    if isinstance(value, int) and value >= 2**63:
        return str(value)
    return json.dumps(value) if isinstance(value, (dict, list)) else value


class Copy:
    def __init__(self, path, feed, may_fail_over):
        self.feed = feed
        self.may_fail_over = may_fail_over
        self.inserts = {}
        self.db = sqlite3.connect(path, isolation_level=None, timeout=60)
        self.db.execute("PRAGMA journal_mode = WAL")
        # A power cut may take the last transactions, but their position with them: they come again.
        self.db.execute("PRAGMA synchronous = NORMAL")
        self.db.execute("CREATE TABLE IF NOT EXISTS weft_position (feed PRIMARY KEY, position, copying)")
        for journal in ("weft_recent", "weft_unreceived") if may_fail_over else ():
            self.db.execute(f"CREATE TABLE IF NOT EXISTS {journal} (instance, origin, scn, op, name, key)")

    def position(self):
        row = self.db.execute("SELECT position FROM weft_position WHERE feed = ?", [self.feed]).fetchone()
        return row and row[0]

    def apply(self, transaction):
        with self.db:
            self.db.execute("BEGIN IMMEDIATE")
            for change in transaction.changes:
                self.change(change)
            if transaction.failover:
                self.list_unreceived(transaction.failover)
            elif self.may_fail_over:
                self.remember(transaction.changes)
            reached = [self.feed, transaction.position, transaction.copying]
            self.db.execute("REPLACE INTO weft_position VALUES (?, ?, ?)", reached)

    def remember(self, changes):
        for change in changes:
            place = [change.envelope["source"][field] for field in ("instance", "origin", "scn")]
            what = [change.op, f"{change.schema}.{change.table}", json.dumps(change.key)]
            self.db.execute("INSERT INTO weft_recent VALUES (?, ?, ?, ?, ?, ?)", place + what)
        forget = "DELETE FROM weft_recent WHERE _rowid_ <= (SELECT MAX(_rowid_) FROM weft_recent) - ?"
        self.db.execute(forget, [RECENT_CHANGES])

    def list_unreceived(self, failover):
        insert = """INSERT INTO weft_unreceived SELECT * FROM weft_recent
            WHERE instance = ? AND (origin = ? OR op = 'r') AND scn BETWEEN ? AND ?
            EXCEPT SELECT * FROM weft_unreceived"""
        for each in failover.unreceived:
            count = self.db.execute(insert, [failover.from_instance, each.origin, each.first, each.last]).rowcount
            if count:
                logging.warning("%s may lack %d changes; see the table weft_unreceived", failover.to_instance, count)

    def change(self, change):
        table = quoted(f"{change.schema}.{change.table}")
        if change.op == "ddl":
            logging.warning("this schema change was not applied to the SQLite copy: %s", change.envelope["ddl"])
        elif change.op == "t":
            if self.columns(table):
                self.db.execute(f"DELETE FROM {table}")
        else:
            shape = (table, *(change.after or change.before))
            if shape not in self.inserts:
                self.inserts[shape] = self.prepare(table, shape[1:], change.key)
            if change.op == "d" or (change.op == "u" and not change.key):
                self.delete(table, change.key or change.before)
            if change.after:
                self.db.execute(self.inserts[shape], [stored(value) for value in change.after.values()])

    def columns(self, table):
        return {row[1].lower() for row in self.db.execute(f"PRAGMA table_info({table})")}

    def prepare(self, table, columns, key):
        """Makes the table fit for rows of these columns, and gives the statement that writes one."""
        # Columns have no types, so that SQLite converts nothing: the DECIMAL "1.10" stays that.
        names = ", ".join(map(quoted, columns))
        primary = f", PRIMARY KEY ({', '.join(map(quoted, key))})" if key else ""
        self.db.execute(f"CREATE TABLE IF NOT EXISTS {table} ({names}{primary})")
        present = self.columns(table)
        for column in columns:
            if column.lower() not in present:
                self.db.execute(f"ALTER TABLE {table} ADD COLUMN {quoted(column)}")
        return f"REPLACE INTO {table} ({names}) VALUES ({', '.join('?' * len(columns))})"

    def delete(self, table, row):
        # Without a key rows can be alike, and each change means one of them.
        alike = " AND ".join(f"{quoted(column)} IS ?" for column in row)
        one = f"SELECT _rowid_ FROM {table} WHERE {alike} LIMIT 1"
        self.db.execute(f"DELETE FROM {table} WHERE _rowid_ = ({one})", [stored(v) for v in row.values()])


def main(nodes, feed, path, *others):
    failover = [(urls.split(","), name) for urls, name in zip(others[::2], others[1::2])]
    copy = Copy(path, feed, bool(failover))
    after = copy.position() or "copy"
    token = os.environ.get("WEFT_TOKEN")
    for transaction in weft.feed(nodes.split(","), feed, after, token=token, failover=failover):
        copy.apply(transaction)


if __name__ == "__main__":
    if len(sys.argv) < 4 or len(sys.argv) % 2:
        sys.exit(__doc__)
    logging.basicConfig(format="%(asctime)s %(message)s")
    try:
        main(*sys.argv[1:])
    except weft.FeedError as error:
        sys.exit(f"{type(error).__name__}: {error}")
