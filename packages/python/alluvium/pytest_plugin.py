"""The pytest plug-in, which pytest loads by the package's entry point.

Without pytest-xdist, the first test that needs the server starts it. With pytest-xdist, the controller starts the server, because the
controller is the only process that outlives every worker.
"""

import secrets
from collections.abc import Iterator
from contextlib import ExitStack, nullcontext
from typing import Any

import pytest

from ._errors import AlluviumError
from ._process import temporary_server
from ._server import Database, Server, Template

_WORKER_INPUT = pytest.StashKey[dict[str, str]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    """Declares the settings of the plug-in."""
    parser.addini("alluvium_options", "further options of `alluvium dev --temporary`", type="args")
    parser.addini("alluvium_django", "put the databases of pytest-django on a temporary Alluvium server", type="bool", default=False)


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Loads the fixtures for Django. At this moment they override those of pytest-django, and a conftest.py can override them."""
    if early_config.getini("alluvium_django"):
        early_config.pluginmanager.import_plugin("alluvium._django")


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: Any) -> None:
    """Hands the controller's server to a worker of pytest-xdist."""
    config: pytest.Config = node.config
    if _WORKER_INPUT not in config.stash:
        resources = ExitStack()
        config.add_cleanup(resources.close)
        try:
            description = resources.enter_context(temporary_server(config.getini("alluvium_options")))
            config.stash[_WORKER_INPUT] = {"description": description, "run": secrets.token_hex(8)}
        except AlluviumError as error:
            # The controller does not know whether any test needs the server. Each test that does will report the failure.
            config.stash[_WORKER_INPUT] = {"failure": str(error)}
    node.workerinput["alluvium"] = config.stash[_WORKER_INPUT]


@pytest.fixture(scope="session")
def alluvium_server(pytestconfig: pytest.Config) -> Iterator[Server]:
    """The temporary server of this run, which all workers share."""
    shared = getattr(pytestconfig, "workerinput", {}).get("alluvium")
    if shared is None:
        server = Server(temporary_server(pytestconfig.getini("alluvium_options")), run=secrets.token_hex(8))
    elif "failure" in shared:
        raise AlluviumError(shared["failure"])
    else:
        server = Server(nullcontext(shared["description"]), run=shared["run"])
    with server:
        yield server


@pytest.fixture(scope="session")
def alluvium_template(alluvium_server: Server) -> Template:
    """The template of each test's database. It is empty unless you override this fixture."""
    return alluvium_server.template(lambda url: None, name="alluvium.empty")


@pytest.fixture
def alluvium_database(alluvium_server: Server, alluvium_template: Template) -> Iterator[Database]:
    """A private copy of the template. DATABASE_URL and the PG* variables lead to the copy during the test."""
    with alluvium_server.copy(alluvium_template) as database, database.as_default():
        yield database


@pytest.fixture
def alluvium_url(alluvium_database: Database) -> str:
    """The URL of the test's private copy."""
    return alluvium_database.url
