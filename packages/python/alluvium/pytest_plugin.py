"""The pytest plug-in, which pytest loads by the package's entry point.

A run in which no test uses the fixtures starts no server, and keeps its environment.
"""

import secrets
from collections.abc import Iterator
from contextlib import nullcontext
from typing import Any

import pytest

from ._errors import AlluviumError
from ._process import temporary_server
from ._server import Database, Server, Template
from ._xdist import Controller, ask_controller

_CONTROLLER = pytest.StashKey[Controller]()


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
    """Offers the controller's server to a worker of pytest-xdist."""
    config: pytest.Config = node.config
    if _CONTROLLER not in config.stash:
        config.stash[_CONTROLLER] = Controller(config.getini("alluvium_options"))
        config.add_cleanup(config.stash[_CONTROLLER].close)
    config.stash[_CONTROLLER].serve(node)


def pytest_collection_finish(session: pytest.Session) -> None:
    """Asks for the shared server before the tests begin. A test that runs in a forked process could not reach the controller."""
    if any("alluvium_server" in getattr(test, "fixturenames", ()) for test in session.items):
        ask_controller(session.config)


@pytest.fixture(scope="session")
def alluvium_server(pytestconfig: pytest.Config) -> Iterator[Server]:
    """The temporary server of this run, which all workers share."""
    shared = ask_controller(pytestconfig)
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
