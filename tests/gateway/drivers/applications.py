"""The programs that use the drivers.

A program reads lines of the form `COMMAND KEY`. The command `open` replaces its connection or pool. Any other command is a scenario,
which inserts rows with that key and the items 1, 2 or 3. The program answers `returned ITEM...` with the items that it believes
to be committed, or `raised SQLSTATE MESSAGE`. A hyphen stands for a missing SQLSTATE.
"""

import asyncio
import contextlib
import os
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import common

PROGRAMS = Path(__file__).with_name("programs")
# The limit for one command. It is above the gateway's hold timeout, so that a gateway that gives up is not taken for a hang.
ANSWER_SECONDS = 60
# The limit for the first command, which also waits for the interpreter and the libraries to load.
START_SECONDS = 240

# The items that each scenario can commit. The first choice is that of an undisturbed run.
SCENARIOS = {
    "autocommit": [(1,)],
    "plain": [(1, 2)],
    "nested": [(1, 2, 3)],
    "retry": [(1, 2, 3)],
    "duplicate": [(1,)],
    "catch_all": [(1, 2), (1,)],
    "catch_all_duplicate": [(1,)],
    "batch": [(1, 2)],
    "implicit_batch": [(1, 2)],
}
BATCHES = ("batch", "implicit_batch")


class Driver(NamedTuple):
    """A driver, with the file of its program and the kinds of batches that it can send."""

    file: str
    batches: tuple = ()

    @property
    def scenarios(self):
        return [name for name in SCENARIOS if name not in BATCHES or name in self.batches]


DRIVERS = {
    "pdo": Driver("pdo.php", ("implicit_batch",)),
    "laravel": Driver("laravel.php"),
    "active-record": Driver("active_record.rb"),
    "jdbc": Driver("Jdbc.java", BATCHES),
    "psycopg": Driver("with_psycopg.py", BATCHES),
    "django": Driver("with_django.py"),
    "node-postgres": Driver("node_postgres.cjs", ("implicit_batch",)),
    "drizzle": Driver("drizzle.cjs"),
    "pgx": Driver("pgx.go", BATCHES),
}


def prepare(driver):
    """Installs or compiles what a driver's program needs, and returns its command line."""
    source = PROGRAMS / DRIVERS[driver].file
    match source.suffix:
        case ".php":
            return ["php", "-d", "display_errors=stderr", source]
        case ".rb":
            return ["ruby", source]
        case ".java":
            return ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", "/usr/share/java/postgresql.jar", source]
        case ".py":
            return [sys.executable, "-B", source]
        case ".cjs":
            node = common.installed("node")
            return ["env", f"NODE_PATH={node}/node_modules", f"{node}/bin/node", source]
        case ".go":
            folder = Path(os.environ["CARGO_TARGET_DIR"]).resolve() / "go-clients"
            # Debian's packages of Go libraries are sources in a GOPATH.
            variables = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "GOCACHE": str(folder / "cache")}
            subprocess.run(["go", "build", "-o", folder / driver, source], env=os.environ | variables, check=True)
            return [folder / driver]
    raise ValueError(f"{source} is in an unknown language")


class Report(NamedTuple):
    """A program's answer. It has items if the scenario has returned, and otherwise a state."""

    items: tuple | None
    state: str | None
    text: str


class Broken(Exception):
    """A program or a proxy cannot go on, so the remaining cases of its driver cannot be tried."""


class Application:
    """A running program, which reaches the gateway through its own `line`."""

    def __init__(self, driver, process, line):
        self.driver = driver
        self.process = process
        self.line = line
        self.limit_seconds = START_SECONDS

    async def ask(self, command, key):
        self.process.stdin.write(f"{command} {key}\n".encode())
        try:
            async with asyncio.timeout(self.limit_seconds):
                text = (await self.process.stdout.readline()).decode().strip()
        except TimeoutError:
            raise Broken(f"the program hangs in {command}") from None
        self.limit_seconds = ANSWER_SECONDS
        match text.split():
            case ["returned", *items]:
                return Report(tuple(map(int, items)), None, text)
            case ["raised", state, *_]:
                return Report(None, state, text)
        raise Broken(f"the program has answered {command} with {text!r}" if text else f"the program has ended in {command}")

    async def open(self):
        self.line.begin()
        report = await self.ask("open", 0)
        if report.state:
            raise Broken(f"the program cannot connect: {report.text}")


@contextlib.asynccontextmanager
async def started(driver, command, line, errors):
    """Runs a program, whose standard error goes to the file `errors`."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith("PG")}
    variables |= {"PGHOST": "127.0.0.1", "PGPORT": str(line.port), "PGUSER": "postgres", "PGDATABASE": "postgres"}
    variables |= {"PGSSLMODE": "disable", "PGGSSENCMODE": "disable"}
    with open(errors, "a") as file:
        process = await asyncio.create_subprocess_exec(*command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=file)
    try:
        yield Application(driver, process, line)
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()
