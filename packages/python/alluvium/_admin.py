"""The calls of the admin API that the fixtures need."""

import json
import secrets
import time
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from typing import Any
from urllib.parse import urlsplit

from ._errors import AlluviumError

TIMEOUT_SECONDS = 60
POLL_SECONDS = 0.02


class Admin:
    """A client of one server's admin API. Several threads may use it at once."""

    def __init__(self, address: str, token: str) -> None:
        self._address = urlsplit(address).netloc
        self._headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}

    def create_branch(self, parent: str) -> str:
        """Creates a branch of the present state of `parent`, and returns its name."""
        # Tests often seed the module `random`, which would give all workers the same names.
        name = f"test-{secrets.token_hex(8)}"
        self._call("POST", f"branches?branchId={name}", {"parent": parent})
        return name

    def drop_branch(self, name: str) -> None:
        """Ends the sessions of a branch, and deletes the branch for good."""
        self._call("DELETE", f"branches/{name}?purge=true")

    def restart(self, branch: str) -> None:
        """Replaces the compute of a branch."""
        self._call("POST", f"branches/{branch}:restart")

    def start_read_pool(self) -> None:
        """Gives the read pool a node if it has none, and waits until the pool is ready."""
        for _ in range(int(TIMEOUT_SECONDS / POLL_SECONDS)):
            pool = self._call("GET", "instances/read-pool")
            if pool["readPoolConfig"]["nodeCount"] == 0:
                # A conflict means that another worker is making the same change.
                self._call("PATCH", "instances/read-pool", {"readPoolConfig": {"nodeCount": 1}}, allowed=HTTPStatus.CONFLICT)
            elif pool["state"] == "READY" and pool.get("nodes"):
                return
            time.sleep(POLL_SECONDS)
        raise AlluviumError(f"The replica was not ready after {TIMEOUT_SECONDS} seconds.")

    def _call(self, method: str, path: str, body: object = None, allowed: HTTPStatus | None = None) -> Any:
        # Unlike `urllib`, this class never uses a proxy that the environment names.
        connection = HTTPConnection(self._address, timeout=TIMEOUT_SECONDS)
        try:
            connection.request(method, f"/v1/clusters/dev/{path}", None if body is None else json.dumps(body), self._headers)
            response = connection.getresponse()
            answer = response.read().decode()
        except (OSError, HTTPException) as error:
            raise AlluviumError(f"The server did not answer {method} {path}: {error}") from error
        finally:
            connection.close()
        if response.status not in (HTTPStatus.OK, allowed):
            raise AlluviumError(f"The server refused {method} {path} with status {response.status}: {answer}")
        return json.loads(answer)
