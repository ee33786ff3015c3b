"""Web servers on loopback, and a browser that keeps cookies and fills in forms."""

import os
import re
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Mapping
from html.parser import HTMLParser
from pathlib import Path

from sites import INSTALLED, PATIENCE_SECONDS, TIED, Command, Failure, expect, wait_until

DEBIAN = INSTALLED / "debian"
PHP_EXTENSIONS = "ctype dom fileinfo iconv intl mbstring mysqlnd mysqli pdo pdo_mysql posix xml xmlreader xmlwriter"


def php(*arguments: str | Path) -> Command:
    """The command that runs the unpacked PHP with its own loader and libraries."""
    libraries = [DEBIAN / "usr/lib/x86_64-linux-gnu", DEBIAN / "lib/x86_64-linux-gnu"]
    settings = [
        f"extension_dir={DEBIAN}/usr/lib/php/20220829",
        f"include_path=.:{DEBIAN}/usr/share/php",
        "zend_extension=opcache",
        "display_errors=stderr",
        "max_execution_time=0",
        *(f"extension={name}" for name in PHP_EXTENSIONS.split()),
    ]
    loader = [libraries[1] / "ld-linux-x86-64.so.2", "--library-path", f"{libraries[0]}:{libraries[1]}"]
    return [*map(str, loader), DEBIAN / "usr/bin/php8.2", "-n", *(f"-d{one}" for one in settings), *arguments]


def serve(command: Command, environment: Mapping[str, str], log: Path) -> str:
    """Starts a web server that picks a free port and prints its URL. Returns that URL.

    Call it from the main thread, because the server ends with the thread that started it.
    """
    with log.open("w") as output:
        server = subprocess.Popen([*TIED, *command], env={**os.environ, **environment}, stdout=output, stderr=output)

    def urls() -> list[str]:
        return re.findall(r"http://127\.0\.0\.1:\d+", log.read_text())

    wait_until("the web server listens", lambda: expect(urls() or server.poll() is not None, log.read_text()))
    expect(urls(), f"the web server has ended: {log.read_text()}")
    return urls()[0]


class HttpFailure(Failure):
    def __init__(self, url: str, status: int, page: str) -> None:
        super().__init__(f"{url} returned {status}: {page[:2000]}")
        self.status = status


class Browser:
    def __init__(self, url: str) -> None:
        self.url = url
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())

    def open(self, path: str, form: Mapping[str, str] | None = None) -> str:
        """Gets a page, or posts a form to it, and follows redirects."""
        body = None if form is None else urllib.parse.urlencode(form).encode()
        try:
            with self.opener.open(self.url + path, body, PATIENCE_SECONDS) as response:
                return str(response.read().decode())
        except urllib.error.HTTPError as error:
            raise HttpFailure(self.url + path, error.code, error.read().decode()) from None

    def submit(self, path: str, entries: Mapping[str, str]) -> str:
        """Gets a page, and posts these entries back with its hidden fields."""
        hidden = HiddenFields()
        hidden.feed(self.open(path))
        return self.open(path, {**hidden.fields, **entries})

    def text_or_nothing(self, path: str) -> str:
        """Gets a page. The result is empty if the page does not exist."""
        try:
            return self.open(path)
        except HttpFailure as failure:
            if failure.status != 404:
                raise
            return ""


class HiddenFields(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.fields: dict[str, str] = {}

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = {name: value or "" for name, value in attrs}
        if tag == "input" and attributes.get("type") == "hidden" and "name" in attributes:
            self.fields[attributes["name"]] = attributes.get("value", "")


def find(pattern: str, page: str) -> str:
    """Returns the first group of a pattern that must be on the page."""
    match = re.search(pattern, page)
    if match is None:
        raise Failure(f"{pattern} is not on this page: {page[-3000:]}")
    return match[1]
