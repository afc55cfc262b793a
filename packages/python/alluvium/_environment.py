"""Replaces the environment variables that lead drivers and migration tools to a database.

A complete URL does not protect a test from the developer's variables: libpq prefers PGHOSTADDR to the host of a URL, and most
migration tools read DATABASE_URL themselves.
"""

import os
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import urlsplit

_CONNECTION_VARIABLE = re.compile(
    r"DATABASE_URL$|PG(HOST|PORT|USER|PASS|DATABASE|SERVICE|OPTIONS|SSL|GSS|REQUIRE|CHANNELBINDING|TARGETSESSIONATTRS)"
)

_lock = threading.Lock()
# The variables of each active `pointed_at`, oldest first. The newest entry applies, and the entries may end in any order.
_overrides: dict[object, dict[str, str]] = {}
# The developer's own variables, while there is an override.
_original: dict[str, str] = {}


def variables_for(url: str) -> dict[str, str]:
    """Returns the variables that lead a client to the URL of a branch."""
    parts = urlsplit(url)
    variables = {
        "DATABASE_URL": url,
        "PGHOST": str(parts.hostname),
        "PGPORT": str(parts.port),
        "PGUSER": str(parts.username),
        "PGPASSWORD": str(parts.password),
        "PGDATABASE": parts.path.removeprefix("/"),
        "PGSSLMODE": "disable",
    }
    # A client that replaces the role must stay in the branch. Unlike the URL's form of the option, this one suits PostgreSQL too.
    branch = parts.query.removeprefix("options=pg_branch.")
    return variables if branch == "main" else {**variables, "PGOPTIONS": f"-c alluvium.branch={branch}"}


@contextmanager
def pointed_at(url: str) -> Iterator[None]:
    """Points the environment of this process at a URL for the duration of a block."""
    global _original
    key = object()
    with _lock:
        if not _overrides:
            _original = _present_variables()
        _overrides[key] = variables_for(url)
        _apply()
    try:
        yield
    finally:
        with _lock:
            del _overrides[key]
            _apply()


def _present_variables() -> dict[str, str]:
    return {name: os.environ[name] for name in os.environ if _CONNECTION_VARIABLE.match(name)}


def _apply() -> None:
    wanted = next(reversed(_overrides.values()), _original)
    os.environ.update(wanted)
    for name in _present_variables().keys() - wanted.keys():
        del os.environ[name]
