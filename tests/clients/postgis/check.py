"""Runs the spatial tests of Django and GeoAlchemy2 on Alluvium, compares its answers with those of PostGIS, and imports from it."""

import argparse
import os
import sys
import tempfile
from pathlib import Path

import frameworks
import move
import shapes
import systems

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "benches"))
import harness

PARTS = ("django", "geoalchemy2", "shapes", "systems", "import")
ORACLE_SETTINGS = {"fsync": "off", "jit": "off", "wal_level": "logical"}


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)} (default: all)")
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("--oracle", type=Path, default="/opt/alluvium-tests/postgis", help="the prefix of PostgreSQL with PostGIS")
    parser.add_argument("--seed", type=int, default=1, help="the seed of the shapes and the queries")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"unknown parts: {', '.join(sorted(unknown))}")
    return options


def main():
    options = parse_options()
    parts = options.parts or PARTS
    prefix = options.oracle.resolve()
    sys.stdout.reconfigure(line_buffering=True)
    os.environ["PATH"] = f"{prefix}/bin{os.pathsep}{os.environ['PATH']}"
    os.environ |= {"PROJ_DATA": f"{prefix}/share/proj", "PROJ_NETWORK": "OFF", "GDAL_DATA": f"{prefix}/share/gdal"}
    have_passed = True
    with tempfile.TemporaryDirectory() as directory, harness.Alluvium(directory, options.binary.resolve(), "1GiB") as alluvium:
        if "django" in parts:
            have_passed &= frameworks.check_django(alluvium, Path(directory), prefix)
        if "geoalchemy2" in parts:
            have_passed &= frameworks.check_geoalchemy2(alluvium, Path(directory))
        if {"shapes", "systems", "import"} & set(parts):
            with harness.PostgreSQL(directory, prefix / "bin", "32MB", ORACLE_SETTINGS, ["--locale=C", "--encoding=UTF8"]) as oracle:
                if "shapes" in parts:
                    have_passed &= shapes.compare(alluvium, oracle, options.seed)
                if "systems" in parts:
                    have_passed &= systems.compare(alluvium, oracle)
                if "import" in parts:
                    have_passed &= move.check(alluvium, oracle, options.binary)
    return have_passed


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
