"""Creates branches ahead of the tests, and drops them behind the tests.

The background work is bounded by one spare branch for each template and one unfinished drop. A failure in the background is raised
by the next call that waits for that work, and at the latest by `close`.
"""

import os
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack

from ._admin import Admin
from ._errors import AlluviumError


class Copies:
    """The branches of one `Server` object. Several threads may use it at once."""

    def __init__(self, admin: Admin) -> None:
        self._admin = admin
        self._closed = False
        self._begin()

    def _begin(self) -> None:
        self._process = os.getpid()
        self._background = ThreadPoolExecutor(max_workers=2, thread_name_prefix="alluvium")
        self._lock = threading.Lock()
        self._copied: set[str] = set()
        self._spares: dict[str, Future[str]] = {}
        self._in_use: set[str] = set()
        self._last_drop: Future[None] | None = None

    def take(self, parent: str) -> str:
        """Returns the name of an unused branch of `parent`."""
        self._forget_inherited()
        with self._lock:
            if self._closed:
                raise AlluviumError("The server has been closed.")
            spare = self._spares.pop(parent, None)
            branch = spare.result() if spare else self._admin.create_branch(parent)
            self._in_use.add(branch)
            # Many workers need a single copy, so spares begin with the second copy. A spare of `main` could become stale.
            if parent in self._copied and parent != "main":
                self._spares[parent] = self._background.submit(self._admin.create_branch, parent)
            self._copied.add(parent)
            return branch

    def release(self, branch: str) -> None:
        """Waits for the previous drop, and begins to drop a branch. A second call for the same branch does nothing."""
        self._forget_inherited()
        with self._lock:
            if branch not in self._in_use:
                return
            self._in_use.remove(branch)
            try:
                if self._last_drop:
                    self._last_drop.result()
            finally:
                self._last_drop = self._background.submit(self._admin.drop_branch, branch)

    def close(self) -> None:
        """Drops all remaining branches. Every step runs, even if another step fails."""
        self._forget_inherited()
        with self._lock, ExitStack() as steps:
            self._closed = True
            self._background.shutdown()
            if self._last_drop:
                steps.callback(self._last_drop.result)
            for spare in self._spares.values():
                steps.callback(self._drop_spare, spare)
            while self._in_use:
                steps.callback(self._admin.drop_branch, self._in_use.pop())

    def _forget_inherited(self) -> None:
        # A forked child must neither use nor drop the branches of its parent, and it does not have the parent's threads.
        if self._process != os.getpid():
            self._begin()

    def _drop_spare(self, spare: Future[str]) -> None:
        self._admin.drop_branch(spare.result())
