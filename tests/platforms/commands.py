"""Runs commands, and reports the failure of a step."""

import difflib
import shlex
import subprocess
import time
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
# The limit only detects a stall. Emulation makes a debug build 10 to 20 times slower.
STALL_SECONDS = 900


class Failure(Exception):
    """A finding, whose message is all that the reader needs."""


def run(*command, timeout=STALL_SECONDS, **options):
    """Returns the standard output of a command, which must succeed."""
    result = subprocess.run(command, capture_output=True, text=True, timeout=timeout, **options)
    if result.returncode != 0:
        raise Failure(f"{shlex.join(map(str, command))} has ended with status {result.returncode}:\n{result.stdout}{result.stderr}")
    return result.stdout


def require(condition, message):
    if not condition:
        raise Failure(message)


def require_equal(given, expected, subject):
    """Compares two texts, and shows the lines that differ."""
    lines = difflib.unified_diff(expected.splitlines(), given.splitlines(), "expected", "given", n=0, lineterm="")
    require(given == expected, "\n".join([f"{subject}:", *lines]))


def wait_for(subject, condition):
    deadline = time.monotonic() + STALL_SECONDS
    while not condition():
        require(time.monotonic() < deadline, f"timed out while waiting for {subject}")
        time.sleep(0.2)
