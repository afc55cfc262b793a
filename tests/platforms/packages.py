"""The packages for ARM are built, and pip and npm choose them among those for x86-64."""

import json
import os
import subprocess

from .builds import ARM
from .commands import CHECKOUT, require, require_equal, run
from .program import Program


def build(program, output, *options):
    # A debug build is linked against this machine's glibc, and is too large to compress.
    run(CHECKOUT / "deploy/packages/build", program.binary, "--local", "--output", output, *options)


def install_with_pip(folders, destination):
    """Installs the wheel for Debian 12 on ARM. pip must be given each version of glibc that such a system accepts."""
    python = run(CHECKOUT / "deploy/packages/tool", "hatchling").strip()
    platforms = [f"--platform=manylinux_2_{minor}_aarch64" for minor in range(28, 37)]
    sources = [f"--find-links={folder}" for folder in folders]
    run(python, "-m", "pip", "--isolated", "install", "--no-index", *sources, *platforms, "--only-binary=:all:", f"--target={destination}", "alluvium")
    return destination / "bin/alluvium"


def install_with_npm(folders, project):
    """Installs a project that names the packages of both processors, and returns the binary that the launcher finds on ARM."""
    files = {path.name.rpartition("-")[0]: f"file:{path}" for folder in folders for path in folder.glob("*.tgz")}
    project.mkdir()
    manifest = {"devDependencies": {"alluvium": files.pop("alluvium")}, "optionalDependencies": files}
    (project / "package.json").write_text(json.dumps(manifest))
    run("npm", "install", "--offline", "--no-audit", "--cache=cache", "--os=linux", "--cpu=arm64", "--libc=glibc", cwd=project)
    installed = sorted(path.name for path in project.glob("node_modules/alluvium*"))
    require(installed == ["alluvium", "alluvium-linux-arm64"], f"npm has installed {installed}")
    return project / run("node", "--print", f"{pretend('arm64')} require('alluvium').binaryPath()", cwd=project).strip()


def pretend(processor):
    return f"Object.defineProperty(process, 'arch', {{ value: '{processor}' }});"


def require_refusal(project):
    """On a platform without a package, the launcher must name every package that it declares."""
    launcher = project / "node_modules/alluvium"
    script = f"{pretend('riscv64')} require({json.dumps(os.fspath(launcher / 'bin/alluvium.js'))})"
    result = subprocess.run(["node", "--eval", script], capture_output=True, text=True)
    names = json.loads((launcher / "package.json").read_text())["peerDependencies"]
    require(result.returncode == 127 and all(name in result.stderr for name in names), f"the launcher says: {result.stderr}")


def check(builds, scratch, _options):
    folders = [scratch / "x86-64", scratch / "arm"]
    build(builds.native, folders[0], "--only=wheel", "--only=npm")
    build(builds.arm, folders[1], "--target", ARM)

    [debian_package] = folders[1].glob("*_arm64.deb")
    run("dpkg-deb", "--extract", debian_package, scratch / "debian")
    [archive] = folders[1].glob("*-linux-aarch64.tar.gz")
    run("tar", "--extract", "--strip-components=1", f"--file={archive}", f"--directory={scratch}")
    binaries = [
        install_with_pip(folders, scratch / "python"),
        install_with_npm(folders, scratch / "node"),
        scratch / "debian/usr/bin/alluvium",
        scratch / "alluvium",
    ]
    version = run(*builds.arm.command, "--version")
    for binary in binaries:
        program = Program(binary)
        require(program.name == builds.arm.name, f"{binary} is for {program.name}")
        require_equal(run(*program.command, "--version"), version, f"the version of {binary}")
    require_refusal(scratch / "node")
    print(*sorted(path.name for path in folders[1].iterdir()), sep="\n")
