"""A binary for Linux. One for another processor needs Debian's cross tools for that processor, and QEMU."""

import os
import re
import sys

from commands import run

OLDEST_GLIBC = (2, 28)
# The libraries that every system with glibc has.
SYSTEM_LIBRARY = re.compile(r"(lib(c|m|dl|rt|util|pthread|gcc_s)|ld-linux-[\w-]+)\.so\.\d")
# The field `e_machine` of the header.
MACHINES = {"x86_64": b"\x3e\0", "aarch64": b"\xb7\0"}


class Elf:
    def __init__(self, path, target):
        with path.open("rb") as file:
            header = file.read(20)
        if header[:4] != b"\x7fELF" or header[18:] != MACHINES[target.machine]:
            sys.exit(f"{path} is not a program for {target.triple}: name its target with --target")
        self.path = path
        is_foreign = target.machine != os.uname().machine
        tuple_name = f"{target.machine}-linux-gnu"
        self.tool_prefix = f"{tuple_name}-" if is_foreign else ""
        self.command = [f"qemu-{target.machine}", "-L", f"/usr/{tuple_name}", path] if is_foreign else [path]

    def oldest_system(self, is_local):
        """Returns the version of glibc that the packages declare. Refuses a binary that would not start with it."""
        objdump = f"{self.tool_prefix}objdump"
        headers = run(objdump, "--private-headers", self.path)
        if others := [name for name in re.findall(r"NEEDED\s+(\S+)", headers) if not SYSTEM_LIBRARY.fullmatch(name)]:
            sys.exit(f"{self.path} needs libraries that a system may lack: {', '.join(others)}")
        symbols = re.findall(r"GLIBC_(\d+)\.(\d+)\S*\s+(\S+)", run(objdump, "--dynamic-syms", self.path))
        versions = {name: (int(major), int(minor)) for major, minor, name in symbols}
        # Packed relocations are a feature of the loader, so no symbol shows them.
        if "GLIBC_ABI_DT_RELR" in headers:
            versions["DT_RELR"] = (2, 36)
        newer = sorted(name for name, version in versions.items() if version > OLDEST_GLIBC)
        if newer and not is_local:
            sys.exit(f"{self.path} needs symbols newer than glibc 2.28: {', '.join(newer)}\nBuild it with deploy/packages/build-binary.")
        return "{}.{}".format(*max([OLDEST_GLIBC, *versions.values()]))

    def strip(self, stripped):
        """Writes a copy without symbols. Returns the file beside it that has the symbols."""
        objcopy = f"{self.tool_prefix}objcopy"
        symbols = stripped.with_suffix(".debug")
        run(objcopy, "--only-keep-debug", self.path, symbols)
        run(objcopy, "--strip-all", "--remove-section=.comment", f"--add-gnu-debuglink={symbols}", self.path, stripped)
        symbols.chmod(0o644)
        return symbols
