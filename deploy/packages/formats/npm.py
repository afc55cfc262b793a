"""The npm package `alluvium`, which is the same for all targets, and the package with the binary. Neither has an install script."""

import json
import shutil

from commands import ROOT, run
from targets import TARGETS

from .archive import write_tar


def build(release):
    target = release.target
    name = target.npm_package
    folder = shutil.copytree(ROOT / "packages/node", release.scratch / "npm", ignore=shutil.ignore_patterns("node_modules"))
    shutil.copy(release.licences["LICENSE"], folder)
    manifest = json.loads((folder / "package.json").read_text())
    # npm installs no optional peer by itself. It would fetch an optional dependency from the registry, where these names are not ours.
    peers = [other.npm_package for other in TARGETS.values()]
    manifest |= {
        "version": release.version,
        "peerDependencies": dict.fromkeys(peers, release.version),
        "peerDependenciesMeta": dict.fromkeys(peers, {"optional": True}),
    }
    (folder / "package.json").write_text(json.dumps(manifest, indent=2) + "\n")
    run("npm", "pack", "--offline", "--loglevel=error", "--pack-destination", release.output, cwd=folder)

    platform = {
        "name": name,
        "version": release.version,
        "description": f"The binary of the package alluvium for {target.triple}",
        "license": manifest["license"],
        "os": [target.system],
        "cpu": [target.npm_processor],
        **({"libc": ["glibc"]} if target.system == "linux" else {}),
        # Yarn would keep the package in a zip file, from which no program can run.
        "preferUnplugged": True,
    }
    platform_manifest = release.scratch / "package.json"
    platform_manifest.write_text(json.dumps(platform, indent=2) + "\n")
    # `npm pack` has only its slowest level of compression.
    files = {"package.json": platform_manifest, "bin/alluvium": release.binary}
    write_tar(release, f"{name}-{release.version}.tgz", "package", files | release.licences)
