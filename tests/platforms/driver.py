"""psycopg's own tests have the same outcomes on ARM as on x86-64."""

import collections
import os
import subprocess
from pathlib import Path
from xml.etree import ElementTree

from .commands import CHECKOUT, require, require_equal, run

VERSION = "3.1.7"
SOURCES = "deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian bookworm main\n"
DEFAULT_TESTS = ["test_prepared.py", "test_transaction.py", "types/test_numeric.py", "types/test_json.py"]
# The other tests repeat these for asyncio, measure time or leaks, or do not concern the server.
SELECTION = [
    "--ignore-glob=*_async.py",
    *(f"--ignore=tests/{name}" for name in ("crdb", "pool", "test_dns.py", "test_dns_srv.py", "test_typing.py")),
    # Several of these tests expect that an answer has not yet arrived, so their outcomes vary between runs of one server.
    "--ignore=tests/test_pipeline.py",
    "-m",
    "not (slow or timing or mypy or proxy or subprocess)",
]
SUITE_SECONDS = 4 * 3600


def unpack(scratch):
    """Returns the folder of psycopg's source. It comes from Debian, because the archives on PyPI have no tests."""
    folder = Path(os.environ["CARGO_TARGET_DIR"], "psycopg-source")
    archive = folder / f"psycopg3_{VERSION}.orig.tar.xz"
    if not archive.exists():
        # APT gets a state of its own, so that the system's sources stay as they are.
        state = scratch / "apt"
        (state / "lists/partial").mkdir(parents=True)
        (state / "sources.list").write_text(SOURCES)
        settings = {"Etc::SourceList": state / "sources.list", "Etc::SourceParts": "-", "State::Lists": state / "lists", "Cache": state}
        apt = ["apt-get", "-qq", *(f"--option=Dir::{name}={value}" for name, value in settings.items())]
        folder.mkdir(parents=True, exist_ok=True)
        run(*apt, "update")
        run(*apt, "source", "--download-only", "psycopg3", cwd=folder)
    source = scratch / "psycopg"
    source.mkdir()
    run("tar", "--extract", "--no-same-owner", "--strip-components=1", f"--file={archive}", f"--directory={source}")
    return source


def outcomes(program, folder, source, pytest):
    """Runs the tests on a new server, and returns a line with the outcome of each."""
    report = folder / "report.xml"
    with program.serve(folder / "data") as server:
        command = [*pytest, f"--junitxml={report}", f"--test-dsn={server.url}"]
        result = subprocess.run(command, cwd=source, capture_output=True, text=True, timeout=SUITE_SECONDS)
    # Status 1 means that some tests have failed, as they do for every missing feature.
    require(result.returncode in (0, 1), f"pytest has ended with status {result.returncode}:\n{result.stdout}{result.stderr}")
    tests = {}
    for case in ElementTree.parse(report).iter("testcase"):
        tags = {child.tag for child in case}
        tests[f"{case.get('classname')}.{case.get('name')}"] = "failed" if tags & {"failure", "error"} else "skipped" if "skipped" in tags else "passed"
    counts = collections.Counter(tests.values())
    print(f"{program.name}: {counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")
    require(counts["passed"] > counts["failed"], f"too few tests have passed for a comparison:\n{result.stdout}")
    return "\n".join(f"{name} {outcome}" for name, outcome in sorted(tests.items()))


def check(builds, scratch, options):
    python = run(CHECKOUT / "tests/clients/drivers/setup", "platforms", Path(__file__).with_name("requirements.txt")).strip()
    source = unpack(scratch)
    # With -P, the folder `psycopg` of the source does not hide the installed driver.
    pytest = [python, "-P", "-m", "pytest", "--quiet", "--tb=line", *SELECTION, *(Path("tests", path) for path in options.psycopg or DEFAULT_TESTS)]
    expected = outcomes(builds.native, scratch / "native", source, pytest)
    for number, program in enumerate(builds.arm_with_each_page_size):
        require_equal(outcomes(program, scratch / str(number), source, pytest), expected, f"the outcomes on {program.name}")
