"""Installs a package from conda-forge into a folder. `tests/setup` and `deploy/packages/build-binary` run this script, and provide py-rattler.

    python install-from-conda.py PACKAGE VERSION FOLDER [CONSTRAINT ...]

A constraint such as "postgresql 18.*" chooses the version of a dependency.
"""

import asyncio
import os
import sys
import tempfile
from pathlib import Path

from rattler import Gateway, VirtualPackage, install, solve


async def install_package(name, version, folder, *constraints):
    with tempfile.TemporaryDirectory() as cache:
        packages = await solve(
            ["conda-forge"],
            [f"{name} =={version}", *constraints],
            gateway=Gateway(cache_dir=Path(cache, "index")),
            virtual_packages=VirtualPackage.detect(),
        )
        await install(packages, target_prefix=folder, cache_dir=Path(cache, "packages"), show_progress=False)


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    # When root runs the tests, PostgreSQL runs as the user `postgres`, who must be able to read the files.
    os.umask(0o022)
    asyncio.run(install_package(*sys.argv[1:]))
