"""The calls of the admin API that the fixtures need."""

import secrets
import time
from http import HTTPStatus

from ._errors import AlluviumError
from ._http import TIMEOUT_SECONDS, Endpoint

POLL_SECONDS = 0.02


class Admin:
    """A client of one server's admin API. Several threads may use it at once."""

    def __init__(self, address: str, token: str) -> None:
        self._api = Endpoint(f"{address}/v1/clusters/dev", {"Authorization": f"Bearer {token}"})

    def create_branch(self, parent: str) -> str:
        """Creates a branch of the present state of `parent`, and returns its name."""
        # Tests often seed the module `random`, which would give all workers the same names.
        name = f"test-{secrets.token_hex(8)}"
        self._api.call("POST", f"branches?branchId={name}", {"parent": parent})
        return name

    def drop_branch(self, name: str) -> None:
        """Ends the sessions of a branch, and deletes the branch permanently."""
        self._api.call("DELETE", f"branches/{name}?purge=true")

    def restart(self, branch: str) -> None:
        """Replaces the compute of a branch."""
        self._api.call("POST", f"branches/{branch}:restart")

    def start_read_pool(self) -> None:
        """Gives the read pool a node if it has none, and waits until the pool is ready."""
        for _ in range(int(TIMEOUT_SECONDS / POLL_SECONDS)):
            pool = self._api.call("GET", "instances/read-pool")
            if pool["readPoolConfig"]["nodeCount"] == 0:
                # A conflict means that another worker is making the same change.
                self._api.call("PATCH", "instances/read-pool", {"readPoolConfig": {"nodeCount": 1}}, allowed=HTTPStatus.CONFLICT)
            elif pool["state"] == "READY" and pool.get("nodes"):
                return
            time.sleep(POLL_SECONDS)
        raise AlluviumError(f"The replica was not ready after {TIMEOUT_SECONDS} seconds.")
