"""Starts a binary, under QEMU if it is for ARM, and talks to its server."""

import contextlib
import re
import subprocess
import tempfile

from .commands import STALL_SECONDS, require, require_equal, run, wait_for

# The field `e_machine` of an ELF header.
AARCH64 = b"\xb7\0"


class Program:
    """A binary, and the command that runs it on this machine. `name` tells what really runs."""

    def __init__(self, binary, page_kib=4):
        self.binary = binary.resolve()
        with self.binary.open("rb") as file:
            is_arm = file.read(20)[18:] == AARCH64
        if not is_arm:
            self.name = "x86-64"
            self.command = [self.binary]
            return
        self.name = f"ARM with pages of {page_kib} KiB"
        emulator = ["qemu-aarch64", "-L", "/usr/aarch64-linux-gnu", "-p", str(page_kib * 1024)]
        self.command = [*emulator, self.binary]
        # Later versions of QEMU ignore the option for the page size, so the loader is asked which size it sees.
        told = run(*emulator, "-E", "LD_SHOW_AUXV=1", self.binary, "--version")
        require(re.search(rf"AT_PAGESZ:\s+{page_kib * 1024}\n", told), f"this QEMU cannot emulate pages of {page_kib} KiB")

    def ctl(self, *arguments):
        return run(*self.command, "ctl", *arguments, stdin=subprocess.DEVNULL)

    @contextlib.contextmanager
    def serve(self, directory, *options):
        """Runs `alluvium dev`. At the end it must stop in good order, unless it has been killed. A failure prints the end of its log."""
        addresses = [part for option in ("--listen", "--read-listen", "--admin-listen") for part in (option, "127.0.0.1:0")]
        command = [*self.command, "dev", *addresses, "--memory", "512MiB", "--autovacuum", "off", "--data-dir", directory, *options]
        with tempfile.NamedTemporaryFile("a") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            server = Server(self, process, log.name)
            try:
                server.wait_until_ready()
                yield server
                server.stop()
            except Exception:
                print(f"the log of {self.name} ends with:", *server.log().splitlines()[-30:], sep="\n  ")
                raise
            finally:
                server.kill()


class Server:
    """A process of `alluvium dev`."""

    def __init__(self, program, process, log_path):
        self.program = program
        self.process = process
        self.log_path = log_path
        self.is_killed = False
        self.url = None
        self.api = None

    def log(self):
        with open(self.log_path, errors="replace") as file:
            return file.read()

    def wait_until_ready(self):
        wait_for("the banner", lambda: "Ctrl-C" in self.log() or self.process.poll() is not None)
        require(self.process.poll() is None, f"the server has ended with status {self.process.returncode}")
        self.url = re.search(r"psql +(postgresql://\S+)", self.log())[1]
        self.api = re.search(r"watch +(http://\S+)", self.log())[1]

    def sql(self, script):
        """Returns the rows of a script for psql, which must succeed."""
        return run("psql", "-XAtq", "-v", "ON_ERROR_STOP=1", self.url, input=script)

    def require_sound(self):
        """Checks every table against its indexes, and every layer."""
        require_equal(self.sql("SELECT * FROM alluvium_check()"), "", f"alluvium_check() on {self.program.name}")
        self.program.ctl("shard", "scrub", "--api", self.api)

    def stop(self):
        if not self.is_killed:
            self.process.terminate()
            require(self.process.wait(STALL_SECONDS) == 0, f"the server has ended with status {self.process.returncode}")

    def kill(self):
        self.is_killed = True
        self.process.kill()
        self.process.wait()
