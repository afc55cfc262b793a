"""Shares one server among the workers of pytest-xdist.

The controller owns the server, because it is the only process that outlives every worker. But the controller collects no tests, so it
cannot know whether any test needs a server. It therefore starts the server when the first worker asks for it.
"""

import secrets
import threading
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Any

import pytest

from ._process import TIMEOUT_SECONDS, temporary_server

_ANSWER = pytest.StashKey[dict[str, str]]()


class Controller:
    """The owner of the shared server. The request of each worker arrives on a thread of its own."""

    def __init__(self, options: Sequence[str]) -> None:
        self._options = options
        self._lock = threading.Lock()
        self._resources = ExitStack()
        self._answer: dict[str, str] | None = None

    def serve(self, node: Any) -> None:
        """Gives a new worker a channel on which it can ask for the server."""
        channel = node.gateway.newchannel()
        channel.setcallback(lambda request: channel.send(self._start_once()))
        node.workerinput["alluvium"] = channel

    def close(self) -> None:
        """Stops the server if it has been started."""
        with self._lock:
            self._resources.close()

    def _start_once(self) -> dict[str, str]:
        with self._lock:
            if self._answer is None:
                try:
                    description = self._resources.enter_context(temporary_server(self._options))
                    self._answer = {"description": description, "run": secrets.token_hex(8)}
                except Exception as error:
                    # Each test that needs the server reports the failure.
                    self._answer = {"failure": str(error)}
            return self._answer


def ask_controller(config: pytest.Config) -> dict[str, str] | None:
    """Returns the `description` and the `run` of the shared server, or a `failure`. Returns `None` if this process is no worker."""
    channel = getattr(config, "workerinput", {}).get("alluvium")
    if channel is None:
        return None
    if _ANSWER not in config.stash:
        channel.send("start")
        # The controller may wait both for the start and for the end of a server that hangs.
        config.stash[_ANSWER] = channel.receive(3 * TIMEOUT_SECONDS)
    return config.stash[_ANSWER]
