"""A binary for macOS. It is linked and packaged on a Mac, because only a Mac has Apple's frameworks and tools."""

import re
import sys

from commands import run

SYSTEM_FOLDERS = ("/usr/lib/", "/System/Library/")


class MachO:
    def __init__(self, path, target):
        if sys.platform != "darwin":
            sys.exit(f"the packages for {target.triple} can only be made on a Mac")
        if run("lipo", "-archs", path).split() != [target.machine]:
            sys.exit(f"{path} is not a program for {target.triple}")
        self.path = path
        self.command = [path]

    def oldest_system(self, _is_local):
        """Returns the version of macOS that the packages declare. Refuses a binary that needs a library of this machine."""
        libraries = re.findall(r"^\t(.+) \(compatibility", run("otool", "-L", self.path), re.MULTILINE)
        if others := [name for name in libraries if not name.startswith(SYSTEM_FOLDERS)]:
            sys.exit(f"{self.path} needs libraries that a system may lack: {', '.join(others)}")
        # pip accepts only the first version of each major release in the tag of a wheel.
        version = re.search(r"minos (\S+)", run("otool", "-l", self.path))
        if not version or not re.fullmatch(r"\d+\.0", version[1]):
            sys.exit(f"{self.path} must be built for the first version of a release, as with MACOSX_DEPLOYMENT_TARGET=11.0")
        return version[1]

    def strip(self, stripped):
        """Writes a copy without symbols. No file keeps the symbols."""
        run("strip", "-o", stripped, self.path)
        # Stripping can invalidate the linker's signature, and Apple silicon runs no program without one. An ad hoc signature is enough.
        run("codesign", "--force", "--sign", "-", stripped)
        run(stripped, "--version")
