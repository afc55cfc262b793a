"""A process of the rehearsal, with its output in a file."""

import contextlib
import os
import signal
import subprocess
import threading
import time

from containers.engine import Failure


class Process:
    """A running program. `on_line` is given each line of its output."""

    def __init__(self, command, environment, log, on_line=lambda line: None):
        self.is_stopping = False
        self.child = subprocess.Popen(
            [str(word) for word in command],
            env=environment,
            cwd=log.parent,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            process_group=0,
        )
        self.log = log
        self.copier = threading.Thread(target=self.copy, args=[on_line], daemon=True)
        self.copier.start()

    def copy(self, on_line):
        with self.child.stdout, open(self.log, "a", buffering=1) as file:
            for line in self.child.stdout:
                file.write(f"{time.strftime('%T')} {line}")
                on_line(line.rstrip())

    def has_ended_by_itself(self):
        return self.child.poll() is not None and not self.is_stopping

    def stop(self, seconds=30):
        """Sends SIGTERM. Compose would kill the process after the same time."""
        self.is_stopping = True
        self.child.terminate()
        try:
            self.child.wait(seconds)
        except subprocess.TimeoutExpired as error:
            raise Failure(f"{self.log.stem} has not stopped within {seconds} s") from error

    def kill(self):
        self.is_stopping = True
        if self.child.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()
