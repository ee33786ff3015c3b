"""Roundcube. An item is a mail user, and its texts are contacts in groups. Deleting a user cascades over two levels."""

import imap
from sites import Command, Site, expect, run
from web import DEBIAN, Browser, find, php, serve

HOME = DEBIAN / "var/lib/roundcube"


class Roundcube:
    def __init__(self) -> None:
        self.imap_port = imap.start()
        self.urls: dict[Site, str] = {}

    def install(self, site: Site) -> None:
        site.sql("USE app;\n" + (HOME / "SQL/mysql.initial.sql").read_text())

    def serve(self, site: Site) -> None:
        (site.directory / "paths.php").write_text(f"<?php define('INSTALL_PATH', '{HOME}/');")
        (site.directory / "config.inc.php").write_text(f"""<?php
$config['db_dsnw'] = 'mysql://app:secret@127.0.0.1:{site.database_port}/app';
$config['imap_host'] = '127.0.0.1:{self.imap_port}';
$config['imap_cache'] = 'db';
$config['messages_cache'] = 'db';
$config['des_key'] = 'twenty-four-letters-long';
$config['log_dir'] = $config['temp_dir'] = '{site.directory}';
""")
        command = self.php(site, "-S", "127.0.0.1:0", "-t", str(HOME))
        self.urls[site] = serve(command, self.environment(site), site.directory / "web.log")

    def php(self, site: Site, *arguments: str) -> Command:
        return php(f"-dauto_prepend_file={site.directory}/paths.php", *arguments)

    def environment(self, site: Site) -> dict[str, str]:
        return {"RCUBE_CONFIG_PATH": str(site.directory)}

    def log_in(self, site: Site, user: str) -> tuple[Browser, str]:
        """Returns the session and its request token. The first login creates the user."""
        browser = Browser(self.urls[site])
        page = browser.submit("/?_task=login", {"_user": user, "_pass": "secret"})
        expect('"task":"mail"' in page, f"{user} cannot log in at {site.name}: {page[-2000:]}")
        return browser, find(r'"request_token":"(\w+)"', page)

    def create(self, site: Site, item: str, text: str) -> None:
        self.change(site, item, text)

    def change(self, site: Site, item: str, text: str) -> None:
        browser, token = self.log_in(site, item)

        def post(action: str, form: dict[str, str]) -> str:
            return browser.open(f"/?_task=addressbook&_action={action}", {"_token": token, "_source": "0", **form})

        post("save", {"_name": text, "_firstname": "Zoë 🧵", "_email[]": f"{text}@example.org", "_framed": "1"})
        contact = find(rf'add_contact_row\(\\"(\d+)\\",\{{\\"name\\":\\"{text}', self.contacts(browser))
        group = find(r'\\"id\\":\\"(\d+)', post("group-create", {"_name": text, "_remote": "1"}))
        find("(confirmation)", post("group-addmembers", {"_gid": group, "_cid": contact, "_remote": "1"}))

    def remove(self, site: Site, item: str) -> None:
        script = DEBIAN / "usr/share/roundcube/bin/deluser.sh"
        find("(Successfully deleted)", run(self.php(site, str(script), item), self.environment(site)))

    def read(self, site: Site, item: str) -> str:
        browser, token = self.log_in(site, item)
        page = self.contacts(browser)
        browser.open(f"/?_task=logout&_token={token}")
        return page

    def contacts(self, browser: Browser) -> str:
        return browser.open("/?_task=addressbook&_action=list&_source=0&_remote=1")
