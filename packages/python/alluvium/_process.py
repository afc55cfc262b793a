"""Starts and stops the process of `alluvium dev --temporary`."""

import os
import selectors
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from importlib import metadata
from pathlib import Path

from ._errors import AlluviumError

TIMEOUT_SECONDS = 60


def binary_path() -> Path:
    """Returns the path in `ALLUVIUM_BINARY`, or else the path of the program that was installed with this package."""
    if override := os.environ.get("ALLUVIUM_BINARY"):
        return Path(override).absolute()
    # The record of the installation knows the folder of scripts, which need not be in PATH.
    for distribution in metadata.distributions(name="alluvium"):
        for file in distribution.files or []:
            if file.name == "alluvium":
                return Path(file.locate()).resolve()
    raise AlluviumError("The alluvium program was not installed with this package. Set ALLUVIUM_BINARY to its path.")


@contextmanager
def temporary_server(options: Sequence[str]) -> Iterator[str]:
    """Yields the line of JSON that describes a server: the server of `alluvium run` if there is one, and otherwise a new server."""
    if description := os.environ.get("ALLUVIUM_TEMPORARY_SERVER"):
        yield description
        return

    command = [str(binary_path()), "dev", "--temporary", *options]
    try:
        # The server ends when its standard input closes, so it cannot outlive this process. In a session of its own it does not
        # receive the terminal's Ctrl-C, and is still there when the fixtures are torn down.
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True)
    except OSError as error:
        raise AlluviumError(f"The server could not be started: {error}") from error
    owner = os.getpid()
    try:
        yield _read_description(process)
    finally:
        # A forked child may tear down the fixtures that it has inherited, while its parent still needs the server.
        if os.getpid() == owner:
            _stop(process)
    if process.returncode:
        raise AlluviumError(f"The server ended with status {process.returncode}.")


def _read_description(process: subprocess.Popen[str]) -> str:
    assert process.stdout is not None
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ)
        if not selector.select(TIMEOUT_SECONDS):
            raise AlluviumError(f"The server was not ready after {TIMEOUT_SECONDS} seconds.")
    description: str = process.stdout.readline()
    if not description:
        status = process.wait(TIMEOUT_SECONDS)
        raise AlluviumError(f"The server ended with status {status} before it was ready. Its standard error has the reason.")
    return description


def _stop(process: subprocess.Popen[str]) -> None:
    # Closing the standard input would not suffice, because a forked child may hold the pipe too.
    process.terminate()
    try:
        process.communicate(timeout=TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.communicate()
