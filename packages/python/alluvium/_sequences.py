"""Prepares the sequences of a template for copying.

A sequence logs its values in advance, so a branch would continue with a gap, as a server does after a crash. Tests often expect
particular keys. `setval` logs the exact position.
"""

from urllib.parse import quote, urlsplit

from ._http import Endpoint

# The last value of an unused sequence is null, for which `setval` does nothing.
_STORE_POSITIONS = """
SELECT count(pg_catalog.setval(oid, pg_catalog.pg_sequence_last_value(oid)))
FROM pg_catalog.pg_class WHERE relkind = 'S' AND relpersistence <> 't'
"""
# The migration may have left a transaction open that holds the lock of a sequence.
_LIMIT_WAITS = "SET lock_timeout = '10s'"
# The last header overrides a read-only default that the migration may have given to a database.
_HEADERS = {"Neon-Raw-Text-Output": "true", "Neon-Array-Mode": "true", "Neon-Batch-Read-Only": "false"}


def store_sequence_positions(http: str, url: str) -> None:
    """Logs the position of each used sequence in all databases of the branch at `url`. `http` is the address of SQL over HTTP."""
    for (name,) in _query(http, url, "SELECT datname FROM pg_catalog.pg_database WHERE datallowconn"):
        _query(http, urlsplit(url)._replace(path=quote(name, safe="")).geturl(), _STORE_POSITIONS)


def _query(http: str, url: str, text: str) -> list[list[str]]:
    endpoint = Endpoint(http, {**_HEADERS, "Neon-Connection-String": url})
    queries = [{"query": query, "params": []} for query in (_LIMIT_WAITS, text)]
    rows: list[list[str]] = endpoint.call("POST", "sql", {"queries": queries})["results"][-1]["rows"]
    return rows
