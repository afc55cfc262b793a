"""A temporary directory for one system. Neither its files nor its processes outlive it."""

import contextlib
import os
import re
import shutil
import signal
import sys
import tempfile
import threading
from pathlib import Path

from . import progress

# The run ends before it takes the last of the disk.
RESERVE_GIB = 2
ENDING_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@contextlib.contextmanager
def temporary(parent):
    """Yields a new directory. Afterwards it ends all children of this process, including those of a server that has failed to start."""
    for number in ENDING_SIGNALS:
        signal.signal(number, lambda received, _: sys.exit(f"ended by {signal.Signals(received).name}"))
    directory, finished = tempfile.mkdtemp(prefix="alluvium-growth-", dir=os.path.abspath(parent)), threading.Event()
    threading.Thread(target=watch_disk, args=(directory, finished), daemon=True).start()
    try:
        yield directory
    finally:
        # A second signal must not interrupt the cleanup.
        handlers = {number: signal.signal(number, signal.SIG_IGN) for number in ENDING_SIGNALS}
        finished.set()
        end_children()
        try:
            show_warnings(directory)
        finally:
            shutil.rmtree(directory, ignore_errors=True)
        for number, handler in handlers.items():
            signal.signal(number, handler)


def watch_disk(directory, finished):
    while not finished.wait(2):
        if shutil.disk_usage(directory).free < RESERVE_GIB << 30:
            progress(f"less than {RESERVE_GIB} GiB of the disk are free")
            os.kill(os.getpid(), signal.SIGTERM)
            return


def end_children():
    """Kills the children, whose data is about to be deleted. PostgreSQL gets SIGQUIT, so that it ends its own children first."""
    children = []
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            head, fields = path.read_text().rsplit(")", 1)
            if int(fields.split()[1]) == os.getpid():
                children.append(int(path.parent.name))
                os.kill(children[-1], signal.SIGQUIT if head.endswith("(postgres") else signal.SIGKILL)
    for child in children:
        with contextlib.suppress(ChildProcessError):
            os.waitpid(child, 0)


def show_warnings(directory):
    """Shows the last warnings and errors of each process, before its output is deleted."""
    for path in sorted(Path(directory).glob("*.txt")):
        lines = [line for line in path.read_text(errors="replace").splitlines() if re.search(r"WARN|ERROR|^error|panicked", line)]
        for line in lines[-3:]:
            progress(f"{path.stem}, one of {len(lines)} warnings: {line[:300]}")
