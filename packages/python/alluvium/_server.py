"""The public objects: a server, its templates, and their copies."""

from __future__ import annotations

import inspect
import json
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass
from pathlib import Path

from ._admin import Admin
from ._copies import Copies
from ._environment import pointed_at
from ._errors import AlluviumError
from ._once import migrate_once
from ._process import temporary_server
from ._sequences import store_sequence_positions


def start(options: Sequence[str] = ()) -> Server:
    """Starts `alluvium dev --temporary` with further command-line options.

    Under `alluvium run`, the result stands for the server of that command, which keeps its own options.
    """
    return Server(temporary_server(options), run="shared")


@dataclass(frozen=True)
class Template:
    """The unchanging state that a migration has left. `Server.template` makes a template."""

    branch: str


class Server:
    """A temporary server, from `start` or from the fixture `alluvium_server`.

    Until the server is closed, DATABASE_URL and the PG* variables of this process lead to it.
    """

    url: str
    """The URL of the branch `main`, from which all templates descend, and whose roles authenticate all logins."""
    http: str
    """The address of SQL over HTTP and WebSocket, without a path."""

    def __init__(self, process: AbstractContextManager[str], run: str) -> None:
        """Enters `process`, which yields the server's description. Objects with the same `run` share their templates."""
        with ExitStack() as resources:
            self._description = json.loads(resources.enter_context(process))
            directory = Path(self._description["directory"])
            if not directory.is_dir():
                raise AlluviumError(f"The shared server in {directory} has ended, or runs on another machine.")
            self._templates = directory / f"python-templates-{run}"
            self._templates.mkdir(exist_ok=True)
            self._admin = Admin(self._description["admin"], self._description["token"])
            self._copies = Copies(self._admin)
            resources.callback(self._copies.close)
            self.url = self._url("main")
            self.http = self._description["http"]
            resources.enter_context(pointed_at(self.url))
            self._resources = resources.pop_all()

    def template(self, migrate: Callable[[str], object], *, name: str | None = None, timeout_seconds: float = 600) -> Template:
        """Returns the template that `migrate` fills. The function receives a URL, to which the environment also leads.

        Among all workers, only the first call with a name runs its function. The other calls wait for up to `timeout_seconds`, and
        raise `MigrationError` if the function fails or its process dies. A function at the top level of a module needs no name.
        """

        def migrate_new_branch() -> str:
            branch = self._admin.create_branch("main")
            url = self._url(branch)
            with pointed_at(url):
                result = migrate(url)
            if isinstance(result, Awaitable):
                raise TypeError("The migration must not be asynchronous. Call it with asyncio.run() in an ordinary function.")
            if inspect.isgenerator(result) or inspect.isasyncgen(result):
                raise TypeError("The migration must not use `yield`, because its body would never run.")
            store_sequence_positions(self.http, url)
            # A connection pool that outlives the migration must not be able to change the template.
            return self._admin.create_branch(branch)

        return Template(migrate_once(self._templates, name or _name_of(migrate), migrate_new_branch, timeout_seconds))

    def copy(self, template: Template | None = None) -> Database:
        """Returns a private copy of a template, or by default of the present state of `main`."""
        return Database(self, self._copies.take(template.branch if template else "main"))

    def failover(self) -> None:
        """Does the same as `Database.failover` for `main` and for all copies, including the copies of other workers."""
        self._admin.restart("main")

    def replica(self) -> str:
        """Returns the URL of an asynchronous read replica of `main`."""
        return self._replica("main")

    def close(self) -> None:
        """Restores the environment, drops the copies of this object, and stops the server unless it is shared."""
        self._resources.close()

    def __enter__(self) -> Server:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _url(self, branch: str, endpoint: str = "url") -> str:
        url: str = self._description[endpoint]
        # Both the user name and the option select the branch. The names of our branches need no escapes. The URL of `main` has the
        # option too, because the PGOPTIONS of a copy would otherwise apply to it.
        url = url if branch == "main" else url.replace("://", f"://pg_branch.{branch}.", 1)
        return f"{url}?options=pg_branch.{branch}"

    def _replica(self, branch: str) -> str:
        self._admin.start_read_pool()
        return self._url(branch, "read_url")


class Database:
    """A private copy of a template, from `Server.copy` or from the fixture `alluvium_database`."""

    url: str
    """The URL for a driver. Both its user name and its parameter `options` select the copy."""
    branch: str
    """The name of the branch that holds the copy."""

    def __init__(self, server: Server, branch: str) -> None:
        self._server = server
        self.branch = branch
        self.url = server._url(branch)

    def as_default(self) -> AbstractContextManager[None]:
        """Returns a context in which DATABASE_URL and the PG* variables of this process lead to the copy."""
        return pointed_at(self.url)

    def failover(self) -> None:
        """Replaces the copy's compute. Its sessions end, open transactions are lost, and commits stay. The URL remains valid."""
        self._server._admin.restart(self.branch)

    def replica(self) -> str:
        """Returns the URL of an asynchronous read replica of the copy."""
        return self._server._replica(self.branch)

    def drop(self) -> None:
        """Drops the copy in the background. A failure is raised by the next `drop`, or by `Server.close`."""
        self._server._copies.release(self.branch)

    def __enter__(self) -> Database:
        return self

    def __exit__(self, *exception: object) -> None:
        self.drop()


def _name_of(migrate: Callable[[str], object]) -> str:
    # Two closures or methods with the same name may build different schemas, and must not share a template.
    if not inspect.isfunction(migrate) or "<" in migrate.__qualname__:
        raise TypeError("A template needs a `name` unless its migration is a function at the top level of a module.")
    return f"{inspect.getfile(inspect.unwrap(migrate))}::{migrate.__qualname__}"
