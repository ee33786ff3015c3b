"""The two sites of a test, and the commands that an operator runs there."""

import os
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

INSTALLED = Path(os.environ.get("WEFT_APPLICATIONS", Path.home() / ".cache/weft/applications"))
# How long anything may take on a busy machine.
PATIENCE_SECONDS = 300
# Makes the kernel end a program when this script ends, however that happens.
TIED = ["setpriv", "--pdeathsig", "KILL"]

Command = Sequence[str | Path]


class Failure(Exception):
    """Something that the test expects did not happen."""


def expect(condition: object, problem: str) -> None:
    if not condition:
        raise Failure(problem)


def report(text: str) -> None:
    print(time.strftime("%H:%M:%S"), text, flush=True)


def run(command: Command, environment: Mapping[str, str] | None = None, stdin: str = "") -> str:
    """Runs a program that must succeed, and returns its standard output."""
    ended = subprocess.run(
        [*TIED, *command], env={**os.environ, **(environment or {})}, input=stdin, capture_output=True, text=True
    )
    line = " ".join(map(str, command))
    expect(ended.returncode == 0, f"{line} exited with {ended.returncode}:\n{ended.stdout}{ended.stderr}")
    return ended.stdout


def wait_until(what: str, check: Callable[[], object]) -> None:
    """Repeats the check until it raises no Failure."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            check()
            return
        except Failure as failure:
            if time.monotonic() > deadline:
                raise Failure(f"timed out waiting until {what}: {failure}") from None
            time.sleep(0.5)


@dataclass(frozen=True)
class Site:
    name: str
    database_port: int
    # Holds the application's settings and logs.
    directory: Path

    def sql(self, statements: str) -> list[list[str]]:
        client = ["mariadb", "--no-defaults", "--host=127.0.0.1", f"--port={self.database_port}", "--user=root"]
        printed = run([*client, "--batch", "--skip-column-names"], stdin=statements)
        return [line.split("\t") for line in printed.splitlines()]

    def columns(self) -> list[list[str]]:
        return self.sql(
            "SELECT table_name, column_name, column_type, is_nullable, column_default, column_key, collation_name "
            "FROM information_schema.columns WHERE table_schema = 'app' ORDER BY table_name, ordinal_position"
        )

    def expect_no_orphans(self) -> None:
        keys = self.sql(
            "SELECT table_name, column_name, referenced_table_name, referenced_column_name "
            "FROM information_schema.key_column_usage WHERE referenced_table_schema = 'app'"
        )
        queries = "".join(
            f"SELECT '{child}.{column}', `{column}` FROM app.`{child}` "
            f"WHERE `{column}` IS NOT NULL AND `{column}` NOT IN (SELECT `{key}` FROM app.`{parent}`);"
            for child, column, parent, key in keys
        )
        orphans = self.sql(queries)
        expect(not orphans, f"{self.name} has rows without their parents: {orphans}")


@dataclass(frozen=True)
class Weft:
    program: Path
    config: Path
    admin: str

    def run(self, *arguments: str | Path) -> str:
        return run([self.program, *arguments], {"WEFT_ADMIN": self.admin})

    def check(self) -> str:
        """Returns the findings of `weft check` as JSON, even if some are errors."""
        command: Command = [self.program, "check", "--config", self.config, "--json"]
        ended = subprocess.run(command, capture_output=True, text=True)
        expect(ended.returncode in (0, 1), f"weft check exited with {ended.returncode}: {ended.stderr}")
        return ended.stdout

    def wait_identical(self) -> None:
        wait_until("the sites are identical", lambda: self.run("verify", "--config", self.config, "--show"))
