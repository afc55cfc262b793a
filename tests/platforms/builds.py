"""The programs under test, each of which is built at its first use."""

import shlex
import subprocess
from functools import cached_property

from tools.build_cache import CACHE, TARGET

from .commands import CHECKOUT, require
from .program import Program

ARM = "aarch64-unknown-linux-gnu"


def cargo_command(folder, *arguments, **variables):
    """Returns a command that runs Cargo with a target folder of its own, for use under `tests/cached`."""
    variables |= {"CARGO_TARGET_DIR": CACHE / "platforms" / folder, "CARGO_INCREMENTAL": 0}
    return ["env", "--unset=RUSTC_WRAPPER", *(f"{name}={value}" for name, value in variables.items()), "cargo", *arguments]


class Builds:
    def __init__(self, folder, native_binary, arm_binary):
        self.folder = folder
        self.native_binary = native_binary
        self.arm_binary = arm_binary

    def build(self, command, result, name):
        """Builds a program, and copies it while the cache is still locked."""
        copy = self.folder / name
        script = f"{shlex.join(command)} && {shlex.join(['cp', str(result), str(copy)])}"
        require(subprocess.run([CHECKOUT / "tests/cached", "sh", "-c", script]).returncode == 0, f"the {name} build has failed")
        return copy

    @cached_property
    def native(self):
        # `alluvium-features` selects the gate's features of the dependencies.
        command = ["cargo", "build", "--locked", "-p", "alluvium", "-p", "alluvium-features", "--bin", "alluvium"]
        return Program(self.native_binary or self.build(command, TARGET / "debug/alluvium", "native"))

    @cached_property
    def arm(self):
        """The program for ARM, with pages of 4 KiB."""
        linker = {"CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER": "aarch64-linux-gnu-gcc"}
        command = cargo_command("target", "build", "--locked", "-p", "alluvium", "--target", ARM, **linker)
        return Program(self.arm_binary or self.build(command, CACHE / f"platforms/target/{ARM}/debug/alluvium", "ARM"))

    @cached_property
    def arm_with_each_page_size(self):
        return [self.arm, Program(self.arm.binary, page_kib=64)]
