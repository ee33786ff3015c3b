"""Reading on, from node to node."""

from __future__ import annotations

import logging
import os
import random
import re
import time
from collections.abc import Generator, Iterable
from contextlib import closing
from dataclasses import dataclass
from itertools import cycle
from urllib.parse import quote

from ._errors import FeedError, NodeFailure, Refused, Unreachable
from ._node import Node
from ._transaction import Transaction, transactions

_log = logging.getLogger("weft")

_BACKOFF_SECONDS_MIN = 0.05
_BACKOFF_SECONDS_MAX = 2.0
_RETRY_AFTER_SECONDS_MAX = 30.0
# Another site may accept a position that one refuses with these.
_POSITION_REFUSALS = (400, 409, 410)


def feed(
    nodes: str | Iterable[str],
    name: str,
    after: str = "now",
    token: str | None = None,
    tables: str | Iterable[str] | None = None,
    ca: str | os.PathLike[str] | None = None,
    give_up_after: float | None = None,
    *,
    idle: float = 10,
    silence: float = 10,
    failover: Iterable[tuple[str | Iterable[str], str]] = (),
    failover_after: float = 10,
    native: bool = False,
) -> Generator[Transaction, None, None]:
    """The transactions of the feed `name`: whole, in order, each once, without end.

    A transaction without changes comes for the first position, when `copying` turns false, and at most
    each `idle` seconds while only the position moves. Store their positions like any other: that of a
    quiet feed would otherwise grow older than the history.

    nodes: the url of a node, or several of one site. They are asked in turn.
    after: a position, `now`, `oldest`, or `copy` for the existing rows first.
    token: sent as bearer token.
    tables: narrows the feed, such as `["shop.orders", "shop.item*"]`.
    ca: a PEM file of the authorities that are trusted for https, in place of the system's.
    give_up_after: seconds of failures after which the next round of all nodes that fails is the last.
        None tries for ever.
    silence: seconds without a byte after which a node is left. A sound one speaks each second.
    failover: other sites to continue at, each as its nodes and the name of its feed of the same tables.
        Changes may repeat after a failover: see `Transaction.failover`.
    failover_after: seconds for which all nodes of a site must fail before the next site is tried.
    native: gives values as `Decimal`, `date`, `datetime`, `timedelta` and `bytes`, in place of their JSON.

    Raises `ValueError` at once for an argument that cannot be right, and a `FeedError` while reading.
    """
    ca_file = None if ca is None else os.fspath(ca)
    named = [(nodes, name), *failover]
    sites = [_Site([Node(url, ca_file) for url in _listed(urls)], its_feed) for urls, its_feed in named]
    if not after or not all(site.nodes and site.name for site in sites):
        raise ValueError("nodes, name and after must not be empty")
    if silence <= 0:
        raise ValueError("silence must be greater than 0 seconds")
    query = "failover=true&" if len(sites) > 1 else ""
    if native:
        query += "format=debezium-typed&"
    if tables is not None:
        patterns = ",".join(_listed(tables))
        if not patterns:
            raise ValueError("tables must not be empty; pass None to read all tables")
        query += f"tables={quote(patterns, safe='')}&"
    headers = {"Accept": "application/x-ndjson"}
    if token:
        # `http.client` would refuse it too, but with the token in its message.
        if not re.fullmatch("[ -~]+", token):
            raise ValueError("the token contains a line break or another character that HTTP headers forbid")
        headers["Authorization"] = f"Bearer {token}"

    return _Reader(sites, query, after, headers, give_up_after, idle, silence, failover_after).read()


@dataclass
class _Site:
    """The nodes that serve one feed."""

    nodes: list[Node]
    name: str


class _Reader:
    def __init__(
        self,
        sites: list[_Site],
        query: str,
        after: str,
        headers: dict[str, str],
        give_up_after: float | None,
        idle: float,
        silence: float,
        failover_after: float,
    ) -> None:
        self._sites, self._query, self._after, self._headers = sites, query, after, headers
        self._give_up_after, self._silence = give_up_after, silence
        self._failover_after = failover_after if len(sites) > 1 else float("inf")
        self._progress, self._retries = _Progress(idle), _Retries(give_up_after)
        # Since the last position: how many sites were left, and the first that refused it.
        self._sites_left = 0
        self._refusal: FeedError | None = None

    def read(self) -> Generator[Transaction, None, None]:
        for site in cycle(self._sites):
            yield from self._read_site(site)
            self._sites_left += 1
            if self._refusal and self._sites_left >= len(self._sites):
                raise self._refusal

    def _read_site(self, site: _Site) -> Generator[Transaction, None, None]:
        """Ends when the site refuses the position, or has failed for long enough."""
        target = f"/v1/feeds/{quote(site.name, safe='')}/changes?{self._query}"
        progress, failing_since = self._progress, None
        self._retries.round.clear()
        for node in cycle(site.nodes):
            query = f"{target}after={quote(progress.position or self._after, safe='')}"
            begun = served = False
            try:
                with closing(node.lines(query, self._headers, self._silence)) as lines:
                    for transaction in transactions(lines):
                        # A node that fails behind each first line must not be asked without a pause.
                        served, begun = begun, True
                        self._sites_left, self._refusal = 0, None
                        if transaction.failover:
                            _log.warning("feed %s: changes may repeat after %s", site.name, transaction.failover)
                        if progress.advance(transaction):
                            yield transaction
                failure = NodeFailure("the node closed the response stream")
            except NodeFailure as raised:
                failure = raised
            except FeedError as refusal:
                if begun or refusal.status not in _POSITION_REFUSALS:
                    raise
                self._refusal = self._refusal or refusal
                return
            _log.warning("feed %s at %s: %s", site.name, node.url, failure)
            if served:
                self._retries, failing_since = _Retries(self._give_up_after), None
                continue
            if begun and failure.status is None:
                failure.status = 200
            if failing_since is None:
                failing_since = time.monotonic()
            time.sleep(self._retries.pause_after(node, len(site.nodes), failure, progress.position))
            if not self._retries.round and time.monotonic() - failing_since >= self._failover_after:
                return


def _listed(texts: str | Iterable[str]) -> list[str]:
    return [texts] if isinstance(texts, str) else list(texts)


class _Progress:
    """How far the feed is read, and what the caller has been told of that."""

    def __init__(self, idle: float) -> None:
        self.position: str | None = None
        self._idle = idle
        self._told: tuple[str, bool] | None = None
        self._told_at = 0.0

    def advance(self, transaction: Transaction) -> bool:
        """Goes behind the transaction, and says whether the caller is to get it."""
        self.position, now = transaction.position, time.monotonic()
        if self._told and not transaction.changes and not transaction.failover:
            position, copying = self._told
            due = position != transaction.position and now - self._told_at >= self._idle
            if not due and copying == transaction.copying:
                return False
        self._told, self._told_at = (transaction.position, transaction.copying), now
        return True


class _Retries:
    """The failures since a node last served."""

    def __init__(self, give_up_after: float | None) -> None:
        self._give_up_after = float("inf") if give_up_after is None else give_up_after
        self.round: list[tuple[str, NodeFailure]] = []
        self._since: float | None = None
        self._backoff = _BACKOFF_SECONDS_MIN

    def pause_after(self, node: Node, nodes: int, failure: NodeFailure, position: str | None) -> float:
        """Seconds until the next of the site's `nodes` is to be asked. Raises if none is."""
        now = time.monotonic()
        if self._since is None:
            self._since = now
        self.round.append((node.url, failure))
        if len(self.round) < nodes:
            return 0
        failures, self.round = self.round, []
        answers = [each for _, each in failures if each.status is not None]
        if answers and all(each.status == 404 for each in answers):
            raise Refused(str(answers[0]), None, 404)
        left = self._since + self._give_up_after - now
        if left <= 0:
            raise Unreachable("; ".join(f"{url}: {each}" for url, each in failures), position)
        # The readers of a node that died all fail at one moment: they should not come back at one.
        backoff = self._backoff * random.uniform(0.5, 1)
        self._backoff = min(2 * self._backoff, _BACKOFF_SECONDS_MAX)
        asked = min((each.retry_after for each in answers), default=0)
        return min(max(backoff, asked), _RETRY_AFTER_SECONDS_MAX, left)
