"""Runs a migration exactly once among all processes that share a server.

The first process to lock a template's file runs the migration, and records the outcome. It records a failure *before* it begins.
If the process dies, the kernel releases the lock, and the other processes find that failure instead of a half-migrated template.
"""

import fcntl
import hashlib
import json
import os
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from ._errors import MigrationError

POLL_SECONDS = 0.05


def migrate_once(folder: Path, name: str, migrate: Callable[[], str], timeout_seconds: float) -> str:
    """Returns the branch that the only call of `migrate` for this name has returned."""
    record = folder / hashlib.sha256(name.encode()).hexdigest()
    with record.with_suffix(".lock").open("w") as lock:
        if not _acquire(lock.fileno(), timeout_seconds):
            raise MigrationError(f"The template {name} was still being migrated after {timeout_seconds} seconds.")
        try:
            if not record.exists():
                _migrate_and_record(record, migrate)
            outcome: dict[str, str] = json.loads(record.read_text())
        finally:
            # Closing the file would not release the lock while a forked child has the file open.
            fcntl.flock(lock, fcntl.LOCK_UN)
    if "failure" in outcome:
        raise MigrationError(f"The migration of the template {name} has failed:\n{outcome['failure']}")
    return outcome["branch"]


def _acquire(descriptor: int, timeout_seconds: float) -> bool:
    # The attempts are counted because tests may freeze the clock.
    for _ in range(1 + int(timeout_seconds / POLL_SECONDS)):
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return True
        except BlockingIOError:
            time.sleep(POLL_SECONDS)
    return False


def _migrate_and_record(record: Path, migrate: Callable[[], str]) -> None:
    _write(record, {"failure": f"The process {os.getpid()} died during the migration."})
    try:
        _write(record, {"branch": migrate()})
    except BaseException:
        _write(record, {"failure": traceback.format_exc()})
        raise


def _write(record: Path, outcome: dict[str, str]) -> None:
    draft = record.with_suffix(".draft")
    draft.write_text(json.dumps(outcome))
    draft.replace(record)
