"""MediaWiki. An item is a page with a link and a category, which an administrator edits through the API."""

import json

from sites import Site, expect, run
from web import DEBIAN, Browser, find, php, serve

HOME = DEBIAN / "usr/share/mediawiki"
PASSWORD = "a password for the tests"


class MediaWiki:
    def __init__(self) -> None:
        self.settings = ""
        self.sessions: dict[Site, tuple[Browser, str]] = {}

    def install(self, site: Site) -> None:
        database = [f"--dbserver=127.0.0.1:{site.database_port}", "--dbname=app", "--dbuser=app", "--dbpass=secret"]
        wiki = [f"--confpath={site.directory}", "--scriptpath=", "--skins=Vector", f"--pass={PASSWORD}"]
        run(php(HOME / "maintenance/install.php", *database, *wiki, "Weft", "Admin"))
        self.settings = (site.directory / "LocalSettings.php").read_text()

    def serve(self, site: Site) -> None:
        settings = site.directory / "LocalSettings.php"
        settings.write_text(f"""{self.settings}
$wgDBserver = '127.0.0.1:{site.database_port}';
$wgServer = 'http://' . $_SERVER['HTTP_HOST'];
$wgCacheDirectory = $wgTmpDirectory = '{site.directory}';
$wgShowExceptionDetails = true;
$wgPingback = false;
$wgRateLimits = [];
""")
        command = php("-S", "127.0.0.1:0", "-t", HOME)
        browser = Browser(serve(command, {"MW_CONFIG_FILE": str(settings)}, site.directory / "web.log"))
        login = {"action": "login", "lgname": "Admin", "lgpassword": PASSWORD, "lgtoken": token(browser, "login")}
        find('("Success")', call(browser, login))
        self.sessions[site] = browser, token(browser, "csrf")

    def post(self, site: Site, form: dict[str, str]) -> None:
        browser, csrf = self.sessions[site]
        call(browser, {**form, "token": csrf})

    def create(self, site: Site, item: str, text: str) -> None:
        self.change(site, item, text)

    def change(self, site: Site, item: str, text: str) -> None:
        content = f"{text} Zoë 🧵 [[Main Page]] [https://example.org/{text}] [[Category:Tests]]"
        self.post(site, {"action": "edit", "title": item, "text": content, "summary": "An edit", "watchlist": "watch"})

    def remove(self, site: Site, item: str) -> None:
        self.post(site, {"action": "delete", "title": item, "reason": "A deletion"})

    def read(self, site: Site, item: str) -> str:
        return self.sessions[site][0].text_or_nothing(f"/index.php?title={item}")

    def search(self, site: Site, word: str) -> list[str]:
        reply = call(self.sessions[site][0], {"action": "query", "list": "search", "srwhat": "text", "srsearch": word})
        return [page["title"].lower() for page in json.loads(reply)["query"]["search"]]


def call(browser: Browser, form: dict[str, str]) -> str:
    reply = browser.open("/api.php", {**form, "format": "json"})
    expect(reply.startswith("{") and "error" not in json.loads(reply), f"{form} failed: {reply}")
    return reply


def token(browser: Browser, kind: str) -> str:
    reply = json.loads(call(browser, {"action": "query", "meta": "tokens", "type": kind}))
    return str(reply["query"]["tokens"][f"{kind}token"])
