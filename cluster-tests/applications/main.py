"""Replicates a real application between two running sites, as its operator would.

The sites are called sh and bj. Their MariaDB servers are empty, and their configuration file has no channel yet.
`cluster-tests/tests/replication/slow_applications.rs` starts them and runs this script.
"""

import argparse
import json
import re
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from load import Application, User
from mediawiki import MediaWiki
from roundcube import Roundcube
from sites import INSTALLED, Site, Weft, expect, report, run, wait_until
from wagtail_cms import UpgradedWagtail, Wagtail

CHANNEL = """
[channels.app]
between = ["sh.main", "bj.main"]
tables = ["app.*"]
ddl = "replicate"
start = "copy"
"""
APPLICATION_ACCOUNT = "CREATE USER app@'%' IDENTIFIED BY 'secret'; GRANT ALL ON app.* TO app@'%';"


@dataclass(frozen=True)
class Deployment:
    weft: Weft
    sh: Site
    bj: Site
    directory: Path

    def copy_under_load(self, application: Application, fixed: set[str]) -> list[User]:
        """Installs the application at sh and copies it to bj. Returns a user at each site, both still working.

        `fixed` has the codes of the findings for which the operator runs the statement that `weft check` prints.
        """
        self.sh.sql("CREATE DATABASE app CHARACTER SET utf8mb4;" + APPLICATION_ACCOUNT)
        self.bj.sql(APPLICATION_ACCOUNT)
        # The application is older than the second site. Wagtail's first migration even relies on consecutive ids.
        self.sh.sql("SET GLOBAL auto_increment_increment = 1, auto_increment_offset = 1")
        application.install(self.sh)
        for offset, site in enumerate((self.sh, self.bj), start=1):
            site.sql(f"SET GLOBAL auto_increment_increment = 2, auto_increment_offset = {offset}")
        application.serve(self.sh)
        report("the application is installed at sh")
        self.weft.config.write_text(self.weft.config.read_text() + CHANNEL)
        for finding in json.loads(self.weft.check()):
            if finding["code"] in fixed and finding["instance"] == "sh.main":
                statement = re.findall(r"ALTER TABLE [^;]+", finding["fix"])[0]
                report(statement)
                self.sh.sql(statement)

        first = User(application, self.sh)
        first.wait_rounds(4)
        findings = self.weft.run("check", "--config", self.weft.config).splitlines()
        report("\n".join(line for line in findings if "[copy]" not in line))
        self.weft.run("apply", "--config", self.weft.config)
        report(self.weft.run("copy", "list", "--wait").splitlines()[0])
        tables = [site.sql("SHOW TABLES IN app") for site in (self.sh, self.bj)]
        expect(tables[0] == tables[1], f"the sites have different tables: {tables}")

        application.serve(self.bj)
        users = [first, User(application, self.bj)]
        for user in users:
            user.wait_rounds(6)
        report("both sites are in use")
        return users

    def finish(self, application: Application, users: list[User]) -> None:
        """Stops the users, and checks that both sites have all their work and can change each other's."""
        for user in users:
            user.stop()
        self.weft.wait_identical()
        for user, other in zip(users, (self.bj, self.sh), strict=True):
            changed, removed, *_ = user.kept
            user.kept[changed] = f"third-{changed}-text"
            application.change(other, changed, user.kept[changed])
            application.remove(other, removed)
            user.removed[removed] = user.kept.pop(removed)
        self.weft.wait_identical()
        for site in (self.sh, self.bj):
            for user in users:
                user.expect_stored(site)
            # Even reading writes rows in some applications.
            self.weft.wait_identical()
        self.expect_healthy()
        expect(self.sh.columns() == self.bj.columns(), "the sites' tables have different columns")

    def while_paused(self, work: Callable[[], None]) -> None:
        """Makes the work of the two sites concurrent, and checks that they agree afterwards."""
        self.weft.run("channel", "pause", "app")

        def paused() -> None:
            states = self.states()
            expect(states == ["paused"] * 2, str(states))

        wait_until("both directions are paused", paused)
        work()
        self.weft.run("channel", "resume", "app")
        self.expect_healthy()

    def states(self) -> list[str]:
        return [direction["state"] for direction in json.loads(self.weft.run("status", "--json"))["channels"]]

    def expect_healthy(self) -> None:
        def healthy() -> None:
            expect(self.states() == ["running"] * 2, self.weft.run("status"))
            self.weft.run("held", "list", "--check")
            unverified = json.loads(self.weft.run("status", "--json")).get("unverified")
            expect(not unverified, f"tables are unverified: {unverified}")
            self.sh.expect_no_orphans()
            self.bj.expect_no_orphans()
            report(self.weft.run("verify", "--config", self.weft.config, "--show").splitlines()[-1])

        wait_until("the sites are identical, have no orphans and hold nothing", healthy)

    def edit_at_both_sites(self, application: Application, item: str) -> None:
        sites = (self.sh, self.bj)

        def edit() -> None:
            for site in sites:
                application.change(site, item, f"edited-at-{site.name}")

        self.while_paused(edit)
        shown = [set(re.findall(r"edited-at-\w+", application.read(site, item))) for site in sites]
        expect(len(shown[0]) == 1 and shown[0] == shown[1], f"the sites show different edits of {item}: {shown}")


def roundcube(deployment: Deployment) -> None:
    application = Roundcube()
    users = deployment.copy_under_load(application, set())
    deployment.finish(application, users)
    item = next(iter(users[0].kept))

    def delete_a_user_who_is_active() -> None:
        application.change(deployment.bj, item, "unseen-text")
        # The delete must win against the login's update of the user, and MariaDB logs times in whole seconds.
        time.sleep(2)
        application.remove(deployment.sh, item)

    deployment.while_paused(delete_a_user_who_is_active)
    left = deployment.bj.sql(f"SELECT name FROM app.contacts WHERE name = 'unseen-text' OR name LIKE '%-{item}-%'")
    expect(not left, f"the deleted user still has contacts: {left}")


def mediawiki(deployment: Deployment) -> None:
    application = MediaWiki()
    users = deployment.copy_under_load(application, {"no-primary-key", "not-transactional"})
    deployment.finish(application, users)
    changed = sorted(item for user in users for item, text in user.kept.items() if "third" in text)
    for site in (deployment.sh, deployment.bj):
        found = sorted(application.search(site, "third"))
        expect(found == changed, f"the full-text search at {site.name} finds {found} instead of {changed}")
    deployment.edit_at_both_sites(application, changed[0])


def wagtail(deployment: Deployment) -> None:
    application = Wagtail("7.0", deployment.directory / "project")
    users = deployment.copy_under_load(application, set())
    deployment.finish(application, users)
    deployment.edit_at_both_sites(application, next(iter(users[0].kept)))


def wagtail_upgrade(deployment: Deployment) -> None:
    old, new = (Wagtail(release, deployment.directory / "project") for release in ("5.2", "7.0"))
    application = UpgradedWagtail(old)
    users = deployment.copy_under_load(application, set())
    for site in (deployment.sh, deployment.bj):
        new.serve(site)
    application.releases = [old, new]
    report(deployment.weft.run("migrate", "app", "--from", "sh.main", "--", *new.manage(deployment.sh, "migrate")))
    # As soon as that has returned, the other site is ready for the new release.
    run(new.manage(deployment.bj, "migrate", "--check"))
    application.releases = [new]
    for user in users:
        user.wait_rounds(4)
    deployment.finish(new, users)


SCENARIOS = {scenario.__name__: scenario for scenario in (roundcube, mediawiki, wagtail, wagtail_upgrade)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("--weft", type=Path, required=True, help="the program")
    parser.add_argument("--config", type=Path, required=True)
    parser.add_argument("--admin", required=True, help="the admin URL of a node")
    parser.add_argument("--ports", type=int, nargs=2, required=True, help="of the database servers at sh and bj")
    arguments = parser.parse_args()
    expect(INSTALLED.is_dir(), f"the applications are not in {INSTALLED}: run scripts/install-applications")

    directory = Path(tempfile.mkdtemp(dir=arguments.config.parent))
    sh, bj = (Site(name, port, directory / name) for name, port in zip(("sh", "bj"), arguments.ports, strict=True))
    sh.directory.mkdir()
    bj.directory.mkdir()
    weft = Weft(arguments.weft, arguments.config, arguments.admin)
    try:
        SCENARIOS[arguments.scenario](Deployment(weft, sh, bj, directory))
    except Exception:
        for log in sorted(directory.glob("*/*.log")):
            report(f"the end of {log}:\n{log.read_text()[-2000:]}")
        report(weft.run("status"))
        for instance in ("sh.main", "bj.main"):
            report(weft.run("conflicts", "list", instance))
        raise


if __name__ == "__main__":
    main()
