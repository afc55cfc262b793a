"""Installs PostgreSQL from conda-forge into a folder. `tests/setup` runs this script, and provides py-rattler for it.

    python install-postgres.py VERSION FOLDER
"""

import asyncio
import os
import sys
import tempfile
from pathlib import Path

from rattler import Gateway, VirtualPackage, install, solve


async def install_postgres(version, folder):
    with tempfile.TemporaryDirectory() as cache:
        packages = await solve(
            ["conda-forge"],
            [f"postgresql =={version}"],
            gateway=Gateway(cache_dir=Path(cache, "index")),
            virtual_packages=VirtualPackage.detect(),
        )
        await install(packages, target_prefix=folder, cache_dir=Path(cache, "packages"), show_progress=False)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    # When root runs the tests, the server runs as the user `postgres`, who must be able to read the files.
    os.umask(0o022)
    asyncio.run(install_postgres(sys.argv[1], sys.argv[2]))
