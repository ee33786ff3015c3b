"""Why reading ends, and why it goes on at another node."""

from __future__ import annotations

from typing import Any


class FeedError(Exception):
    """Reading cannot go on as it was asked for.

    `detail` says why and what to do. `position` is where reading could go on, if that is known.
    `status` is the HTTP status that the node gave, if one did.
    """

    def __init__(self, detail: str, position: str | None = None, status: int | None = None) -> None:
        super().__init__(detail)
        self.detail = detail
        self.position = position
        self.status = status


class Lost(FeedError):
    """The database has lost transactions that were read, as when a replica without them was promoted."""


class TooOld(FeedError):
    """The position is older than all history. `position` is the oldest there is."""


class Unreadable(FeedError):
    """The next transaction cannot be given. `position`, if there is one, is behind it."""


class Refused(FeedError):
    """The query is bad, the token unknown or not allowed, or there is no such feed: see `status`."""


class Unreachable(FeedError):
    """No node has served the feed for `give_up_after` seconds. `position` is the last that was reached."""


class NodeFailure(Exception):
    """This node cannot serve now, but another may. Never reaches the caller."""

    def __init__(self, detail: str, status: int | None = None, retry_after: float = 0) -> None:
        super().__init__(detail)
        self.status = status
        self.retry_after = retry_after


def error_of(status: int, problem: dict[str, Any], retry_after: float = 0) -> Exception:
    """What a status means, whether it came before the first line or as the last."""
    detail = str(problem.get("detail") or f"HTTP status {status}")
    # 408 and 429 are a load balancer's words for "not now". A 404 may be of a node that is a moment behind.
    if status >= 500 or status in (404, 408, 429):
        return NodeFailure(detail, status, retry_after)
    kind = {409: Lost, 410: TooOld, 422: Unreadable}.get(status, Refused)
    return kind(detail, problem.get("position"), status)
