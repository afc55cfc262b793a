"""The builds of one commit on which the long suites run. Each is made when a suite first needs it."""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import tempfile
from functools import cached_property
from pathlib import Path

from .build_cache import CACHE, mirror, read_tree

FOLDER = CACHE / "long"
# Version 0.4.0, the oldest one from which an upgrade is promised.
OLDEST_VERSION_COMMIT = "00e67ee80"
# The bound for any one command. The longest is a first build on two slow cores.
COMMAND_LIMIT_SECONDS = 3 * 3600


class Builds:
    """Sources and binaries in a folder of their own, so that the checkout and the build cache stay free while the suites run."""

    def __init__(self, checkout, commit):
        self.checkout = checkout
        self.commit = commit
        self.source = self.export(commit, FOLDER / "source")
        self.target = FOLDER / "target"
        # The file that receives the output of commands.
        self.log = None

    def export(self, commit, folder):
        """Makes a folder hold the files of a commit, and returns it."""
        archive = subprocess.check_output(["git", "-C", self.checkout, "archive", commit])
        with tempfile.TemporaryDirectory() as scratch:
            subprocess.run(["tar", "--extract", "--touch", "--directory", scratch], input=archive, check=True)
            mirror(read_tree(Path(scratch)), folder)
        return folder

    def run(self, *command, **variables):
        """Runs a command among the commit's sources, with more environment variables. Raises `SubprocessError` if it fails."""
        command = [str(word) for word in command]
        variables = {name: str(value) for name, value in variables.items()}
        print("$", shlex.join([*map("=".join, variables.items()), *command]), file=self.log, flush=True)
        # A variable of the caller could shrink a test or replace its binary, and the record would not show that.
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("ALLUVIUM_", "NEXTEST_", "BLESS"))}
        environment |= {"CARGO_TARGET_DIR": str(self.target), **variables}
        streams = {"stdin": subprocess.DEVNULL, "stdout": self.log, "stderr": self.log}
        with subprocess.Popen(command, cwd=self.source, env=environment, process_group=0, **streams) as child:
            try:
                if child.wait(COMMAND_LIMIT_SECONDS):
                    raise subprocess.CalledProcessError(child.returncode, command[0])
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(child.pid, signal.SIGTERM)

    @cached_property
    def tests(self):
        """A copy of the gate's build of the simulator, the program and its tests, in the layout of Cargo's target folder."""
        archive = FOLDER / "tests.tar.zst"
        copy = FOLDER / "tests"
        # This command keeps the terminal, because `sudo` may ask for a password.
        subprocess.run([self.source / "tests/cached", "tests/setup"], check=True)
        selection = ["-p", "alluvium", "-p", "alluvium-sim", "--test", "program", "--test", "seeds"]
        self.run("tests/cached", "cargo", "nextest", "archive", "--locked", *selection, "--zstd-level=-7", "--archive-file", archive)
        shutil.rmtree(copy, ignore_errors=True)
        copy.mkdir()
        self.run("cargo", "nextest", "list", "-E", "none()", "--archive-file", archive, "--extract-to", copy, "--workspace-remap", self.source)
        archive.unlink()
        return copy / "target"

    @property
    def namespaces(self):
        """Fails without the privilege to create network namespaces."""
        self.run("unshare", "--net", "true")

    @property
    def valgrind(self):
        """Fails if Valgrind is not installed."""
        self.run("env", "valgrind", "--version")

    @property
    def drivers(self):
        """Installs the drivers that the gate does not need. The command keeps the terminal, because `sudo` may ask for a password."""
        subprocess.run([self.source / "tests/setup", "drivers"], check=True)

    @property
    def spark(self):
        """Installs Java, pgjdbc and PySpark. The command keeps the terminal, because `sudo` may ask for a password."""
        subprocess.run([self.source / "tests/setup", "spark"], check=True, env=os.environ | {"CARGO_TARGET_DIR": str(self.target)})

    @property
    def postgis(self):
        """Installs PostGIS, Django and GeoAlchemy2. The command keeps the terminal, because `sudo` may ask for a password."""
        subprocess.run([self.source / "tests/setup", "postgis"], check=True, env=os.environ | {"CARGO_TARGET_DIR": str(self.target)})

    @property
    def debug(self):
        """The program with its debug assertions."""
        return self.tests / "debug/alluvium"

    @cached_property
    def shipped(self):
        """The program as the packages hold it."""
        self.run("deploy/packages/build-binary")
        return Path(shutil.copy(self.target / "release/alluvium", FOLDER / "alluvium"))

    @cached_property
    def oldest(self):
        """A release build of version 0.4.0, which is made once and then kept."""
        kept = FOLDER / f"alluvium-{OLDEST_VERSION_COMMIT}"
        if not kept.exists():
            source = self.export(OLDEST_VERSION_COMMIT, FOLDER / "previous")
            # The target folder is shared for the dependencies' sake. Cargo keeps our crates apart by their versions.
            self.run("cargo", "build", "--locked", "--release", "--manifest-path", source / "Cargo.toml")
            (self.target / "release/alluvium").rename(kept)
        return kept

    def run_tests(self, binary, selection, profile="long", **variables):
        """Runs the tests that a filter of nextest selects, against a binary. An empty selection fails."""
        metadata = self.tests / "nextest"
        self.run(
            "tests/tools/nextest",
            f"--binaries-metadata={metadata}/binaries-metadata.json",
            f"--cargo-metadata={metadata}/cargo-metadata.json",
            f"--target-dir-remap={self.tests}",
            f"--workspace-remap={self.source}",
            f"--profile={profile}",
            "--success-output=immediate",
            "--no-tests=fail",
            f"--filterset={selection}",
            ALLUVIUM_BINARY=binary,
            **variables,
        )
