"""Installs an old C library from conda-forge into a folder. `build-binary` runs this script, and provides py-rattler for it.

    python install-sysroot.py SPECIFICATION FOLDER
"""

import asyncio
import sys
import tempfile
from pathlib import Path

from rattler import Gateway, VirtualPackage, install, solve


async def install_sysroot(specification, folder):
    with tempfile.TemporaryDirectory() as cache:
        gateway = Gateway(cache_dir=Path(cache, "index"))
        packages = await solve(["conda-forge"], [specification], gateway=gateway, virtual_packages=VirtualPackage.detect())
        await install(packages, target_prefix=folder, cache_dir=Path(cache, "packages"), show_progress=False)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    asyncio.run(install_sysroot(sys.argv[1], sys.argv[2]))
