"""The npm package `alluvium`, and the package with the binary that is its optional dependency. Neither has an install script."""

import json
import shutil

from commands import ROOT, run

from .archive import write_tar

PROCESSORS = {"x86_64": "x64", "aarch64": "arm64"}


def build(release):
    processor = PROCESSORS[release.machine]
    name = f"alluvium-linux-{processor}"
    folder = shutil.copytree(ROOT / "packages/node", release.scratch / "npm", ignore=shutil.ignore_patterns("node_modules"))
    shutil.copy(release.licences["LICENSE"], folder)
    manifest = json.loads((folder / "package.json").read_text())
    manifest |= {"version": release.version, "optionalDependencies": {name: release.version}}
    (folder / "package.json").write_text(json.dumps(manifest, indent=2) + "\n")
    run("npm", "pack", "--offline", "--loglevel=error", "--pack-destination", release.output, cwd=folder)

    platform = {
        "name": name,
        "version": release.version,
        "description": f"The binary of the package alluvium for Linux on {processor}",
        "license": manifest["license"],
        "os": ["linux"],
        "cpu": [processor],
        "libc": ["glibc"],
        # Yarn would keep the package in a zip file, from which no program can run.
        "preferUnplugged": True,
    }
    platform_manifest = release.scratch / "package.json"
    platform_manifest.write_text(json.dumps(platform, indent=2) + "\n")
    # `npm pack` has only its slowest level of compression.
    files = {"package.json": platform_manifest, "bin/alluvium": release.binary}
    write_tar(release, f"{name}-{release.version}.tgz", "package", files | release.licences)
