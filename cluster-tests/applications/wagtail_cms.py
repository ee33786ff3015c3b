"""Wagtail, with the project that `wagtail start` generates. An item is a page that an editor publishes."""

import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TypeVar

from sites import INSTALLED, PATIENCE_SECONDS, Command, Site, expect, run
from web import Browser, HttpFailure, serve

Result = TypeVar("Result")

HOME_PAGE = "3"
SERVER = """
from wsgiref.simple_server import make_server
from cms.wsgi import application
server = make_server("127.0.0.1", 0, application)
print(f"http://127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
"""


class Wagtail:
    def __init__(self, release: str, project: Path) -> None:
        self.release = release
        self.programs = INSTALLED / f"wagtail-{release}/bin"
        self.project = project
        self.browsers: dict[Site, Browser] = {}

    def manage(self, site: Site, *arguments: str) -> Command:
        return [*self.python(site), self.project / "manage.py", *arguments]

    def python(self, site: Site) -> Command:
        variables = [f"PYTHONPATH={self.project}", "DJANGO_SETTINGS_MODULE=cms.settings.site"]
        return ["env", *variables, f"DATABASE_PORT={site.database_port}", self.programs / "python"]

    def install(self, site: Site) -> None:
        self.project.mkdir()
        run([self.programs / "wagtail", "start", "cms", self.project])
        (self.project / "cms/settings/site.py").write_text("""
import os
import pymysql
from .dev import *
pymysql.install_as_MySQLdb()
DATABASES = {"default": {
    "ENGINE": "django.db.backends.mysql", "HOST": "127.0.0.1", "PORT": os.environ["DATABASE_PORT"],
    "NAME": "app", "USER": "app", "PASSWORD": "secret", "OPTIONS": {"charset": "utf8mb4"}, "ATOMIC_REQUESTS": True,
}}
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
DEBUG_PROPAGATE_EXCEPTIONS = True
WAGTAIL_ENABLE_UPDATE_CHECK = False
""")
        run(self.manage(site, "migrate"))
        create_user = self.manage(site, "createsuperuser", "--noinput", "--username=admin", "--email=a@example.org")
        run(create_user, {"DJANGO_SUPERUSER_PASSWORD": "secret"})
        self.serve(site)
        # This creates the editor's profile, to which the upgrade adds columns.
        self.editor(site).open("/admin/account/")
        # Wagtail numbers the children of a page itself, so each site adds pages under a parent of its own.
        for parent in ["sh", "bj"]:
            self.publish(site, f"add/home/homepage/{HOME_PAGE}", parent, parent)

    def serve(self, site: Site) -> None:
        if site not in self.browsers:
            log = site.directory / f"web-{self.release}.log"
            self.browsers[site] = Browser(serve([*self.python(site), "-c", SERVER], {}, log))

    def editor(self, site: Site) -> Browser:
        browser = Browser(self.browsers[site].url)
        browser.submit("/admin/login/", {"username": "admin", "password": "secret", "next": "/"})
        return browser

    def submit(self, site: Site, action: str, entries: Mapping[str, str]) -> None:
        page = self.editor(site).submit(f"/admin/pages/{action}/", entries)
        expect('<li class="success">' in page, f"{action} failed at {site.name}: {page[-3000:]}")

    def publish(self, site: Site, action: str, slug: str, title: str) -> None:
        self.submit(site, action, {"title": title, "slug": slug, "action-publish": "action-publish"})

    def page_id(self, site: Site, slug: str) -> str | None:
        rows = site.sql(f"SELECT id FROM app.wagtailcore_page WHERE slug = '{slug}'")
        return rows[0][0] if rows else None

    def create(self, site: Site, item: str, text: str) -> None:
        self.publish(site, f"add/home/homepage/{self.page_id(site, item[:2])}", item, text)

    def change(self, site: Site, item: str, text: str) -> None:
        self.publish(site, f"{self.page_id(site, item)}/edit", item, text)

    def remove(self, site: Site, item: str) -> None:
        self.submit(site, f"{self.page_id(site, item)}/delete", {})

    def read(self, site: Site, item: str) -> str:
        return self.browsers[site].text_or_nothing(f"/{item[:2]}/{item}/")


class UpgradedWagtail:
    """Wagtail behind a load balancer that knows one release, or two during an upgrade.

    The old release fails once a migration has dropped a column that it uses, and the new one fails until all of its
    columns exist. So while there are two, a request that fails is repeated with the other one.
    """

    def __init__(self, release: Wagtail) -> None:
        self.releases = [release]

    def install(self, site: Site) -> None:
        self.releases[0].install(site)

    def serve(self, site: Site) -> None:
        self.releases[0].serve(site)

    def attempt(self, action: Callable[[Wagtail], Result]) -> Result:
        deadline = time.monotonic() + PATIENCE_SECONDS
        turn = 0
        while True:
            releases = self.releases
            try:
                return action(releases[turn % len(releases)])
            except HttpFailure as failure:
                was_upgrading = len(releases) > 1 or self.releases is not releases
                if failure.status != 500 or not was_upgrading or time.monotonic() > deadline:
                    raise
            turn += 1

    # The page that follows a successful write can fail too, so a repeated write may find its work done.
    def create(self, site: Site, item: str, text: str) -> None:
        self.attempt(lambda release: None if release.page_id(site, item) else release.create(site, item, text))

    def change(self, site: Site, item: str, text: str) -> None:
        self.attempt(lambda release: release.change(site, item, text))

    def remove(self, site: Site, item: str) -> None:
        self.attempt(lambda release: release.remove(site, item) if release.page_id(site, item) else None)

    def read(self, site: Site, item: str) -> str:
        return self.attempt(lambda release: release.read(site, item))
