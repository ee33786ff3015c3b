"""Reads Weft's feeds: the changes of MySQL and MariaDB tables, transaction by transaction."""

from ._errors import FeedError, Lost, Refused, TooOld, Unreachable, Unreadable
from ._feed import feed
from ._transaction import Change, Failover, Transaction, Unreceived

__all__ = [
    "Change",
    "Failover",
    "FeedError",
    "Lost",
    "Refused",
    "TooOld",
    "Transaction",
    "Unreachable",
    "Unreadable",
    "Unreceived",
    "feed",
]
