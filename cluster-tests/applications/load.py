"""What the tests need from an application, and the users who keep it busy."""

import threading
from typing import Protocol

from sites import Failure, Site, expect, wait_until


class Application(Protocol):
    """An application that stores named items, such as pages, each with a text. Its schema is called `app`."""

    def install(self, site: Site) -> None:
        """Creates the tables and their first rows."""

    def serve(self, site: Site) -> None:
        """Starts the web server of a site whose tables exist."""

    def create(self, site: Site, item: str, text: str) -> None: ...

    def change(self, site: Site, item: str, text: str) -> None: ...

    def remove(self, site: Site, item: str) -> None: ...

    def read(self, site: Site, item: str) -> str:
        """Returns a page that shows the item's text, if the item exists."""


class User:
    """Creates, changes, reads and removes items at one site until stopped, and remembers what must be stored."""

    def __init__(self, application: Application, site: Site) -> None:
        self.application = application
        self.site = site
        self.kept: dict[str, str] = {}
        self.removed: dict[str, str] = {}
        self.rounds = 0
        self.failure: Exception | None = None
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.work, daemon=True)
        self.thread.start()

    def work(self) -> None:
        try:
            while not self.stopping.wait(0.1):
                self.round(f"{self.site.name}{self.rounds}")
                self.rounds += 1
        except Exception as failure:
            self.failure = failure

    def round(self, item: str) -> None:
        self.application.create(self.site, item, f"first-{item}-text")
        text = f"second-{item}-text"
        self.application.change(self.site, item, text)
        page = self.application.read(self.site, item)
        expect(text in page, f"{self.site.name} does not show {text}: {page[-2000:]}")
        self.kept[item] = text
        if self.rounds % 2 == 1:
            oldest = next(iter(self.kept))
            self.application.remove(self.site, oldest)
            self.removed[oldest] = self.kept.pop(oldest)

    def wait_rounds(self, count: int) -> None:
        goal = self.rounds + count
        wait_until(
            f"the user at {self.site.name} has made {goal} rounds",
            lambda: expect(self.rounds >= goal or self.failure, f"there were {self.rounds}"),
        )
        self.expect_no_failure()

    def stop(self) -> None:
        self.stopping.set()
        self.thread.join()
        self.expect_no_failure()

    def expect_no_failure(self) -> None:
        if self.failure:
            raise Failure(f"the user at {self.site.name} failed in round {self.rounds}") from self.failure

    def expect_stored(self, site: Site) -> None:
        for item, text in self.kept.items():
            expect(text in self.application.read(site, item), f"{site.name} lacks {text}")
        for item, text in self.removed.items():
            expect(text not in self.application.read(site, item), f"{site.name} still has {text}")
