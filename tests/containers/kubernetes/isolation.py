"""Namespaces in which kubelets can run without changing this machine.

Kubelets write kernel settings, firewall rules, mounts and control groups. Here these are private or read-only, and all processes end with
the first one of their PID namespace.
"""

import os
import subprocess
import tempfile
from pathlib import Path

from ..engine import Skipped, program, run, wait_for

CGROUPS = Path("/sys/fs/cgroup")
# A kubelet starts only if it finds these values, or can write them. It sees files in their place.
TUNABLES = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}


def hierarchies():
    """The path of this process in each hierarchy of cgroup v1 that has controllers, by their names."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    return {names: path.lstrip("/") for _, names, path in lines if names and not names.startswith("name=")}


def remove_group(group):
    for directory, _, _ in os.walk(group, topdown=False):
        os.rmdir(directory)
    return True


def run_isolated(command):
    """Runs `command` in new namespaces, with a scratch directory as a further argument. Returns its exit status."""
    if os.geteuid() != 0:
        raise Skipped("kubelets need root")
    # Below this process's own groups, so that their limits still apply.
    groups = [CGROUPS / names / path / f"alluvium-{os.getpid()}" for names, path in hierarchies().items()]
    if not groups:
        raise Skipped("only the isolation of cgroup v1 is implemented, and this machine has v2")

    def join():
        for group in groups:
            (group / "cgroup.procs").write_text("0")

    namespaces = ["--pid", "--kill-child", "--mount-proc", "--net", "--cgroup", "--ipc", "--uts"]
    with tempfile.TemporaryDirectory(prefix="alluvium-") as directory:
        try:
            for group in groups:
                group.mkdir()
                for name in ("cpuset.cpus", "cpuset.mems"):
                    if (group / name).exists():
                        (group / name).write_text((group.parent / name).read_text())
            # The shell is process 1, and reaps the orphans.
            with subprocess.Popen([program("unshare"), *namespaces, "bash", "-c", '"$@"; exit', "-", *command, directory], preexec_fn=join) as first:
                try:
                    return first.wait()
                finally:
                    first.kill()
        finally:
            for group in groups:
                wait_for(f"the processes of {group} to end", lambda: remove_group(group))


def shield(directory):
    """In those namespaces: makes private or read-only what they still share with the machine."""
    run("umount", "--recursive", "--lazy", "/sys")
    run("mount", "--types=sysfs", "--read-only", "sysfs", "/sys")
    run("mount", "--types=tmpfs", "tmpfs", CGROUPS)
    for names in hierarchies():
        run("mount", "--mkdir", "--types=cgroup", f"--options={names}", "cgroup", CGROUPS / names)
        for name in names.split(",") if "," in names else []:
            (CGROUPS / name).symlink_to(names)
    for name in ("vm", "kernel", "fs"):
        run("mount", "--bind", "--read-only", f"/proc/sys/{name}", f"/proc/sys/{name}")
    for name, value in TUNABLES.items():
        cover(directory, f"/proc/sys/{name}", f"{value}\n")
    run("mount", "--types=tmpfs", "tmpfs", "/run")


def cover(directory, path, text):
    """Shows `text` in place of a file."""
    file = directory / path.replace("/", "-").lstrip("-")
    file.write_text(text)
    run("mount", "--bind", file, path)
