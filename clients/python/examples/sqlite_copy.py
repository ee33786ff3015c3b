#!/usr/bin/env python3
"""Keeps SQLite tables equal to those of a feed: sqlite_copy.py NODE[,NODE...] FEED FILE

The rows of shop.orders are in the table "shop.orders". The position is in `weft_position`, written in the
same transaction as the rows: killed at any moment and started again, it applies each change once.
The token is taken from WEFT_TOKEN.

A column is added when the first row has it, and is NULL in rows that have not changed since, whatever its
default. Of statements only TRUNCATE is followed: after one that rewrites rows, begin with a new FILE.
"""

import json
import logging
import os
import sqlite3
import sys

import weft


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


def stored(value):
    # SQLite's integers are signed, and it would round a larger one.
    if isinstance(value, int) and value >= 2**63:
        return str(value)
    return json.dumps(value) if isinstance(value, (dict, list)) else value


class Copy:
    def __init__(self, path, feed):
        self.feed = feed
        self.inserts = {}
        self.db = sqlite3.connect(path, isolation_level=None, timeout=60)
        self.db.execute("PRAGMA journal_mode = WAL")
        # A power cut may take the last transactions, but their position with them: they come again.
        self.db.execute("PRAGMA synchronous = NORMAL")
        self.db.execute("CREATE TABLE IF NOT EXISTS weft_position (feed PRIMARY KEY, position, copying)")

    def position(self):
        row = self.db.execute("SELECT position FROM weft_position WHERE feed = ?", [self.feed]).fetchone()
        return row and row[0]

    def apply(self, transaction):
        with self.db:
            self.db.execute("BEGIN IMMEDIATE")
            for change in transaction.changes:
                self.change(change)
            reached = [self.feed, transaction.position, transaction.copying]
            self.db.execute("REPLACE INTO weft_position VALUES (?, ?, ?)", reached)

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


def main(nodes, feed, path):
    copy = Copy(path, feed)
    after = copy.position() or "copy"
    for transaction in weft.feed(nodes.split(","), feed, after, token=os.environ.get("WEFT_TOKEN")):
        copy.apply(transaction)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    logging.basicConfig(format="%(asctime)s %(message)s")
    try:
        main(*sys.argv[1:])
    except weft.FeedError as error:
        sys.exit(f"{type(error).__name__}: {error}")
