"""One answer of one node, as lines.

`http.client` knows neither proxies nor redirects, so the token goes to the named nodes only.
"""

from __future__ import annotations

import http.client
import json
import ssl
from collections.abc import Generator, Iterator
from urllib.parse import quote, urlsplit

from ._errors import NodeFailure, error_of

_READ_BYTES = 256 * 1024
_PROBLEM_BYTES_MAX = 64 * 1024


class Node:
    def __init__(self, url: str, ca: str | None) -> None:
        parts = urlsplit(url)
        if parts.username is not None:
            raise ValueError("the URL of a node must not contain a user or password; pass token= instead")
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.query or parts.fragment:
            raise ValueError(f"{url!r} is not a valid node URL; use http://HOST:PORT or https://HOST:PORT")
        self.url = url
        self._tls = ssl.create_default_context(cafile=ca) if parts.scheme == "https" else None
        self._host = parts.hostname
        self._port = parts.port or (443 if self._tls else 80)
        self._prefix = quote(parts.path.rstrip("/"), safe="/%")

    def lines(self, target: str, headers: dict[str, str], silence: float) -> Generator[bytes, None, None]:
        """The whole lines of an answer. Raises `NodeFailure`, or a `FeedError` for a status that is final."""
        connection = (
            http.client.HTTPSConnection(self._host, self._port, timeout=silence, context=self._tls)
            if self._tls
            else http.client.HTTPConnection(self._host, self._port, timeout=silence)
        )
        try:
            connection.request("GET", self._prefix + target, headers=headers)
            with connection.getresponse() as response:
                if response.status != 200:
                    raise _refusal(response)
                yield from _split(response)
        except (OSError, http.client.HTTPException) as error:
            raise NodeFailure(f"{type(error).__name__}: {error}") from None
        finally:
            connection.close()


def _split(response: http.client.HTTPResponse) -> Iterator[bytes]:
    # On a chunked answer `readline` takes several calls in Python for each line. The pieces of a long line
    # are joined once, at its end.
    begun: list[bytes] = []
    while block := response.read1(_READ_BYTES):
        *whole, rest = block.split(b"\n")
        if whole:
            whole[0] = b"".join([*begun, whole[0]])
            begun.clear()
            yield from filter(None, whole)
        begun.append(rest)


def _refusal(response: http.client.HTTPResponse) -> Exception:
    try:
        problem = json.loads(response.read(_PROBLEM_BYTES_MAX))
    except ValueError:
        # What stands in front of a node has pages of its own.
        problem = None
    wait = response.getheader("Retry-After", "")
    retry_after = float(wait) if wait.isdecimal() else 0
    return error_of(response.status, problem if isinstance(problem, dict) else {}, retry_after)
