"""The fixtures for pytest-django, which the setting `alluvium_django` loads.

Django's migrations fill one template. Each worker takes a copy, in which Django isolates the tests as it always does: `TestCase` keeps
a transaction open across the tests of a class, so the database cannot change between them. A test that asks for `alluvium_database`
gets a copy of its own.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from django.db import DEFAULT_DB_ALIAS, connections
from django.test.utils import setup_databases
from pytest_django import DjangoDbBlocker

from ._environment import variables_for
from ._errors import AlluviumError
from ._server import Database, Server, Template

# The keys of a database's OPTIONS that choose a server, or the way to log in to it.
_CONNECTION_OPTION = re.compile(r"host|port|user|pass|dbname|service|ssl|gss|require|channel_binding|target_session_attrs")
# A start-up option that selects a branch of the project's own server. It would contradict the user name of a copy.
_BRANCH_OPTION = re.compile(r"(-c\s*|--)alluvium\.branch=\S+|\bpg_branch\.\S+")


@pytest.fixture(scope="session", autouse=True)
def _alluvium_django_settings(alluvium_server: Server, django_db_modify_db_settings: None) -> None:
    """Takes every alias away from its real server, even if the project overrides `django_db_setup`. This is never undone."""
    # Aliases that share a database in the settings also share one in the tests. The default alias has the database of a copy's URL.
    names = {connections[DEFAULT_DB_ALIAS].creation.test_db_signature(): "postgres"}
    name_of_alias = {}
    for connection in connections.all():
        if connection.vendor != "postgresql":
            raise AlluviumError(f"alluvium_django needs a PostgreSQL backend, but the database {connection.alias!r} has another.")
        name_of_alias[connection.alias] = names.setdefault(connection.creation.test_db_signature(), f"test_{connection.alias}")

    _disconnect()
    variables = variables_for(alluvium_server.url)
    for connection in connections.all():
        settings = connection.settings_dict
        settings.update({key: variables[f"PG{key}"] for key in ("HOST", "PORT", "USER", "PASSWORD")})
        settings["NAME"] = name_of_alias[settings["TEST"]["MIRROR"] or connection.alias]
        settings["TEST"] = {**settings["TEST"], "NAME": settings["NAME"]}
        settings["OPTIONS"] = {key: value for key, value in settings["OPTIONS"].items() if not _CONNECTION_OPTION.match(key)}
        # The project's other start-up options, such as a search path, stay in force. An empty value keeps out the PGOPTIONS of a copy.
        settings["OPTIONS"]["options"] = _BRANCH_OPTION.sub("", settings["OPTIONS"].get("options", ""))


@pytest.fixture(scope="session")
def alluvium_template(
    alluvium_server: Server,
    _alluvium_django_settings: None,
    django_test_environment: None,
    django_db_blocker: DjangoDbBlocker,
    django_db_use_migrations: bool,
) -> Template:
    """The template that Django's migrations have filled."""

    def migrate(url: str) -> None:
        if not django_db_use_migrations:
            for connection in connections.all():
                connection.settings_dict["TEST"]["MIGRATE"] = False
        with _connected_to(url), django_db_blocker.unblock():
            # With `keepdb`, Django uses the existing database `postgres` instead of trying to replace it.
            setup_databases(verbosity=0, interactive=False, keepdb=True, serialized_aliases=())

    return alluvium_server.template(migrate, name="alluvium.django")


@pytest.fixture(scope="session")
def django_db_setup(
    request: pytest.FixtureRequest, alluvium_server: Server, alluvium_template: Template, django_db_blocker: DjangoDbBlocker
) -> Iterator[None]:
    """The worker's copy of the template, in place of the test databases that pytest-django would create."""
    with alluvium_server.copy(alluvium_template) as database, database.as_default(), _connected_to(database.url):
        if any(map(_uses_serialized_rollback, request.session.items)):
            # Django keeps these rows in the memory of the process, so they do not come with the template.
            with django_db_blocker.unblock():
                for connection in connections.all():
                    connection._test_serialized_contents = connection.creation.serialize_db_to_string()
        yield


@pytest.fixture
def alluvium_database(
    request: pytest.FixtureRequest, alluvium_database: Database, django_db_blocker: DjangoDbBlocker
) -> Iterator[Database]:
    """A private copy of the template, which Django's connections use during the test."""
    if "django_db_setup" in request.fixturenames or any(connection.in_atomic_block for connection in connections.all()):
        raise AlluviumError("A test with a private copy cannot also use django_db, db, transactional_db or TestCase.")
    with _connected_to(alluvium_database.url), django_db_blocker.unblock():
        yield alluvium_database


@contextmanager
def _connected_to(url: str) -> Iterator[None]:
    """Moves all aliases to the branch of a URL for the duration of a block."""
    _disconnect()
    previous = {connection: connection.settings_dict["USER"] for connection in connections.all()}
    for connection in previous:
        connection.settings_dict["USER"] = variables_for(url)["PGUSER"]
    try:
        yield
    finally:
        _disconnect()
        for connection, user in previous.items():
            connection.settings_dict["USER"] = user


def _disconnect() -> None:
    for connection in connections.all():
        connection.close()
        if connection.settings_dict["OPTIONS"].get("pool"):
            connection.close_pool()


def _uses_serialized_rollback(test: pytest.Item) -> bool:
    return (
        getattr(getattr(test, "cls", None), "serialized_rollback", False)
        or any(marker.kwargs.get("serialized_rollback") for marker in test.iter_markers("django_db"))
        or "django_db_serialized_rollback" in getattr(test, "fixturenames", ())
    )
