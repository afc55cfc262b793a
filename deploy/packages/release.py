"""The contents that all packages share: a binary that has been checked and stripped, and the licences."""

import os
import sys
import time
import tomllib

import licences
from commands import ROOT, run
from elf import Elf
from mach_o import MachO

EXECUTABLES = {"linux": Elf, "darwin": MachO}


class Release:
    """The input of every format. A format prepares its files in `scratch`, and writes its package to `output`."""

    def __init__(self, binary, target, scratch, output, is_local):
        self.target = target
        self.scratch = scratch
        self.output = output
        self.is_compressed = not is_local
        executable = EXECUTABLES[target.system](binary, target)
        # The command that runs the binary on this machine.
        self.command = executable.command
        # The version of glibc or of macOS.
        self.oldest_system = executable.oldest_system(is_local)
        self.version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        if (told := run(*self.command, "-V").strip()) != f"alluvium {self.version}":
            sys.exit(f"{binary} is {told!r}, but this source tree has version {self.version}")
        self.time = int(os.environ.get("SOURCE_DATE_EPOCH", time.time()))

        self.binary = scratch / "alluvium"
        self.symbols = executable.strip(self.binary)
        self.binary.chmod(0o755)

        self.licences = {"LICENSE": ROOT / "LICENSE", "THIRD-PARTY-LICENSES": scratch / "THIRD-PARTY-LICENSES"}
        self.licences["THIRD-PARTY-LICENSES"].write_text(licences.collect(target.triple), encoding="utf-8")
