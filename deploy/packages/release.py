"""The contents that all packages share: a binary that has been checked and stripped, and the licences."""

import os
import re
import sys
import time
import tomllib

import licences
from commands import ROOT, run

OLDEST_GLIBC = (2, 28)
# The libraries that every system with glibc has.
SYSTEM_LIBRARY = re.compile(r"(lib(c|m|dl|rt|util|pthread|gcc_s)|ld-linux-[\w-]+)\.so\.\d")


def needed_glibc(binary, is_local):
    """Returns the version of glibc that the packages declare. Refuses a binary that would not start with it."""
    headers = run("objdump", "--private-headers", binary)
    if others := [name for name in re.findall(r"NEEDED\s+(\S+)", headers) if not SYSTEM_LIBRARY.fullmatch(name)]:
        sys.exit(f"{binary} needs libraries that a system may lack: {', '.join(others)}")
    symbols = re.findall(r"GLIBC_(\d+)\.(\d+)\S*\s+(\S+)", run("objdump", "--dynamic-syms", binary))
    versions = {name: (int(major), int(minor)) for major, minor, name in symbols}
    # Packed relocations are a feature of the loader, so no symbol shows them.
    if "GLIBC_ABI_DT_RELR" in headers:
        versions["DT_RELR"] = (2, 36)
    newer = sorted(name for name, version in versions.items() if version > OLDEST_GLIBC)
    if newer and not is_local:
        sys.exit(f"{binary} needs symbols newer than glibc 2.28: {', '.join(newer)}\nBuild it with deploy/packages/build-binary.")
    return "{}.{}".format(*max([OLDEST_GLIBC, *versions.values()]))


class Release:
    """The input of every format. A format prepares its files in `scratch`, and writes its package to `output`."""

    def __init__(self, binary, scratch, output, is_local):
        self.scratch = scratch
        self.output = output
        self.is_compressed = not is_local
        self.glibc = needed_glibc(binary, is_local)
        self.version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        if (told := run(binary, "--version").strip()) != f"alluvium {self.version}":
            sys.exit(f"{binary} is {told!r}, but this source tree has version {self.version}")
        # The binary has just run here, so this is its architecture.
        self.machine = os.uname().machine
        self.time = int(os.environ.get("SOURCE_DATE_EPOCH", time.time()))

        self.binary = scratch / "alluvium"
        self.symbols = scratch / "alluvium.debug"
        run("objcopy", "--only-keep-debug", binary, self.symbols)
        run("objcopy", "--strip-all", "--remove-section=.comment", f"--add-gnu-debuglink={self.symbols}", binary, self.binary)
        self.binary.chmod(0o755)
        self.symbols.chmod(0o644)

        self.licences = {"LICENSE": ROOT / "LICENSE", "THIRD-PARTY-LICENSES": scratch / "THIRD-PARTY-LICENSES"}
        self.licences["THIRD-PARTY-LICENSES"].write_text(licences.collect(), encoding="utf-8")
