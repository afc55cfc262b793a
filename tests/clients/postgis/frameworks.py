"""Runs the tests of Django and GeoAlchemy2 from their source distributions, and judges their outcomes."""

import collections
import importlib.metadata
import json
import os
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

DJANGO_APPS = ("geoapp", "geogapp", "distapp", "relatedapp", "layermap", "inspectapp")
GEOALCHEMY2_FILES = ("test_functional", "test_functional_postgresql", "test_alembic_migrations")
# Raise these numbers, and those in docs/applications/postgis.md, when more tests pass.
LEAST_PASSED = {"django": 156, "geoalchemy2": 182}


def unpack(package, directory):
    """Unpacks the source distribution of an installed package, and returns its folder. The wheels contain no tests."""
    version = importlib.metadata.version(package)
    archive = Path(sys.prefix, "sources", f"{package}-{version}.tar.gz")
    if not archive.exists():
        options = ["--quiet", "--disable-pip-version-check", "--no-deps", f"--no-binary={package}", f"--dest={archive.parent}"]
        subprocess.run([sys.executable, "-m", "pip", "download", *options, f"{package}=={version}"], check=True)
    subprocess.run(["tar", "--extract", "--no-same-owner", f"--file={archive}", f"--directory={directory}"], check=True)
    return directory / f"{package}-{version}"


def run_tests(package, folder, arguments, **variables):
    """Runs Python in a folder, prints the counts of the outcomes that `outcomes.py` has recorded, and returns whether they suffice."""
    record = folder / "outcomes.jsonl"
    record.touch()
    environment = os.environ | variables | {"PYTHONPATH": str(Path(__file__).resolve().parent), "OUTCOMES": str(record)}
    command = [sys.executable, "-B", *arguments]
    run = subprocess.run(command, cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    # A test can have several outcomes, from its subtests and its fixtures. The worst of them counts.
    ranks = ["passed", "skipped", "missing", "failed"]
    tests = collections.defaultdict(list)
    for line in record.read_text().splitlines():
        test, outcome, reason = json.loads(line)
        tests[test].append((ranks.index(outcome), reason))
    counts = dict.fromkeys(ranks, 0)
    for test, outcomes in tests.items():
        rank, reason = max(outcomes)
        counts[ranks[rank]] += 1
        if reason:
            print(f"  {ranks[rank]}: {test}: {reason}")

    # Both programs exit with 1 if a test has failed, and with another status if they have crashed.
    has_passed = run.returncode in (0, 1) and counts["failed"] == 0 and counts["passed"] >= LEAST_PASSED[package]
    if not has_passed:
        print(run.stdout)
    summary = ", ".join(f"{count} {outcome}" for outcome, count in counts.items())
    print(f"{'ok' if has_passed else 'FAILED'}: {package}: {summary}; at least {LEAST_PASSED[package]} must pass")
    return has_passed


def check_django(server, directory, prefix):
    """Runs the apps of `gis_tests`, with GDAL and GEOS from the prefix of the oracle."""
    folder = unpack("django", directory) / "tests"
    arguments = ["runtests.py", "--settings=django_settings", "--parallel=1", "--noinput", *(f"gis_tests.{app}" for app in DJANGO_APPS)]
    libraries = str(prefix / "lib")
    return run_tests("django", folder, arguments, PGPORT=str(urlsplit(server.url).port), GIS_LIBRARIES=libraries, LD_LIBRARY_PATH=libraries)


def check_geoalchemy2(server, directory):
    """Runs the tests for PostgreSQL. They expect a role, a database and a schema with the name `gis`."""
    folder = unpack("geoalchemy2", directory)
    server.psql("CREATE ROLE gis SUPERUSER LOGIN")
    server.psql("CREATE DATABASE gis")
    url = f"postgresql://gis@127.0.0.1:{urlsplit(server.url).port}/gis"
    subprocess.run(["psql", "-Xq", "-c", "CREATE EXTENSION postgis; CREATE SCHEMA gis", url], check=True)
    options = ["-q", "-p", "outcomes", "-o", "addopts=", "--tb=short", "-k", "postgresql", f"--postgresql_dburl={url}"]
    return run_tests("geoalchemy2", folder, ["-m", "pytest", *options, *(f"tests/{name}.py" for name in GEOALCHEMY2_FILES)])
