"""The build cache, which holds a copy of the sources at a fixed path and Cargo's output for that copy.

Cargo recognises a change by the modification time of a file, and every clone has other times. The copy translates contents into
times: a file is written, and so gets the current time, exactly when its content differs. Times are never preserved or forged,
because an older time would hide a change from Cargo.
"""

import contextlib
import fcntl
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

CACHE = (Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "alluvium").resolve()
SOURCE = CACHE / "source"
TARGET = CACHE / "target"


class File(NamedTuple):
    """The properties of a file that Git records."""

    content: bytes
    is_executable: bool


def read(path):
    """Returns the `File` at a path, or None. A symbolic link counts as its target, whose time is the one that Cargo sees."""
    return File(path.read_bytes(), bool(path.stat().st_mode & 0o100)) if path.is_file() else None


def write(path, file):
    """Writes a `File`, and creates its folders."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(file.content)
    path.chmod(0o755 if file.is_executable else 0o644)


def read_tree(root):
    """Returns the files of a folder that Git does not ignore, by their relative paths. The folder need not have a history."""
    # Git sets these variables for its hooks, and they would name another repository.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    with tempfile.TemporaryDirectory() as scratch:
        repository = root / ".git"
        if not repository.exists():
            repository = scratch
            subprocess.run(["git", "init", "--quiet", "--bare", scratch], env=environment, check=True)
        git = ["git", f"--git-dir={repository}", f"--work-tree={root}"]
        listed = subprocess.check_output([*git, "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=root, env=environment)
    files = {}
    for name in filter(None, os.fsdecode(listed).split("\0")):
        path = root / name
        if name.endswith("/") or (path.is_symlink() and path.is_dir()):
            sys.exit(f"{path} is a link to a folder or another repository, which the build cache cannot copy: let Git ignore it")
        # Git also lists a file that has been deleted since the last commit.
        if file := read(path):
            files[name] = file
    return files


def mirror(files, copy):
    """Makes the folder `copy` hold exactly these files, and leaves those untouched that are equal already."""
    copy.mkdir(parents=True, exist_ok=True)
    for folder, folders, names in os.walk(copy, topdown=False):
        for name in folders + names:
            path = Path(folder, name)
            if path.is_symlink() or not (path.is_dir() or str(path.relative_to(copy)) in files):
                path.unlink()
            elif path.is_dir() and not any(path.iterdir()):
                path.rmdir()
    for name, file in files.items():
        if read(copy / name) != file:
            write(copy / name, file)


@contextlib.contextmanager
def locked(folder):
    """Holds the lock of a folder with sources and their build. Children do not inherit it, so a leaked server blocks no build."""
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / "lock"
    with path.open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print(f"waiting for another command that uses {folder}", file=sys.stderr)
            fcntl.flock(lock, fcntl.LOCK_EX)
        if path.stat().st_mtime > time.time():
            sys.exit(f"the clock has gone back since the last build, so Cargo would miss changes: wait, or delete {folder}")
        path.touch()
        try:
            yield
        finally:
            path.touch()
