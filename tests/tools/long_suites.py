"""The suites of `tests/long`. A new check becomes a part of one of the suites in `SUITES`."""

import math
import re
import shutil
import subprocess
import tempfile
from typing import Callable, NamedTuple

from .long_builds import FOLDER


class Suite(NamedTuple):
    """One unit of the record, or a part of one."""

    # A function of the `Builds` and a range of seeds, which raises `SubprocessError` if the suite fails.
    run: Callable
    # The properties of `Builds` that the suite uses. They are built before its time is taken.
    needs: tuple = ("debug",)
    # The number of new seeds in one run.
    seeds: int = 0


def combined(*parts):
    """A suite that runs all its parts, even after one has failed. Its number of seeds is the sum of theirs."""
    total = sum(part.seeds for part in parts)

    def run(builds, seeds):
        failures = []
        for part in parts:
            # All parts begin at the first seed, so that a larger scale repeats the seeds of a smaller one.
            share = math.ceil(len(seeds) * part.seeds / total) if total else 0
            try:
                part.run(builds, seeds[:share])
            except subprocess.SubprocessError as error:
                print(error, file=builds.log, flush=True)
                failures.append(str(error))
        if failures:
            raise subprocess.SubprocessError(f"{len(failures)} of {len(parts)} parts failed: {' '.join(failures)}")

    return Suite(run, tuple(dict.fromkeys(need for part in parts for need in part.needs)), total)


def simulation(count, *options):
    """A scenario of the simulator."""

    def run(builds, seeds):
        simulator = builds.tests / "debug/alluvium-sim"
        builds.run(simulator, *options, f"--from={seeds.start}", f"--seeds={len(seeds)}", "--jobs=2", "--limit-s=900")

    return Suite(run, seeds=count)


def single_simulations(count, option):
    """A scenario of the simulator that accepts only one seed at a time."""

    def run(builds, seeds):
        for seed in seeds:
            builds.run("timeout", "900", builds.tests / "debug/alluvium-sim", option, f"--seed={seed}")

    return Suite(run, seeds=count)


def search(count, selection, build="debug"):
    """A generated test that makes one input from each seed."""

    def run(builds, seeds):
        builds.run_tests(getattr(builds, build), selection, ALLUVIUM_SEED=seeds.start, ALLUVIUM_CASES=len(seeds))

    return Suite(run, ("tests", build), count)


def streams(cases, selection):
    """A generated test that draws all its inputs from one seed."""

    def run(builds, seeds):
        for seed in seeds:
            builds.run_tests(builds.debug, selection, ALLUVIUM_SEED=seed, ALLUVIUM_CASES=cases)

    return Suite(run, seeds=5)


def exhaustive(selection, variable):
    """A test of which the gate runs a sample, unless a variable is `all`."""
    return Suite(lambda builds, _: builds.run_tests(builds.debug, selection, **{variable: "all"}))


def callers(source, module, functions):
    """Returns a filter for the tests that call functions of a module of the harness. A call outside a test selects its whole module."""
    filters = set()
    for path in (source / "tests").rglob("*.rs"):
        text = path.read_text()
        if not re.search(rf"\b{module}::\{{?({functions})\b", text):
            continue
        for item in text.split("\n}\n"):
            if not re.search(rf"(?<![.\w])({functions})\(", item):
                continue
            test = re.search(r"^#\[(?:tokio::)?test.*?fn (\w+)", item, re.M | re.S)
            parts = [part for part in path.relative_to(source / "tests").with_suffix("").parts if part != "mod"]
            filters.add(f"test(/(^|::){test[1]}$/)" if test else f"test(/^{'::'.join(parts)}::/)")
    return " | ".join(sorted(filters))


def full_sizes(builds, _):
    builds.run_tests(builds.debug, callers(builds.source, "sizes", "size"), ALLUVIUM_FULL_SIZE=1)


def strict_limits(builds, seeds):
    selection = callers(builds.source, "limits", "time_limit|are_limits_strict")
    # A seed would reduce each generator of attacks to one attack. The suite `attacks` gives them new seeds.
    builds.run_tests(builds.shipped, f"({selection}) & test(hostile::)", "strict", ALLUVIUM_FULL_SIZE=1)
    for seed in seeds:
        builds.run_tests(builds.shipped, f"({selection}) - test(hostile::)", "strict", ALLUVIUM_FULL_SIZE=1, ALLUVIUM_SEED=seed)


def upgrade(builds, _):
    """Upgrades a cluster from version 0.4.0, and from the build with which this suite last passed on this machine."""
    last_round = FOLDER / "alluvium-last-round"
    for old in [builds.oldest, last_round] if last_round.exists() else [builds.oldest]:
        builds.run_tests(builds.shipped, "test(upgrade::a_cluster_is_upgraded)", "strict", ALLUVIUM_OLD_BINARY=old)
    shutil.copy(builds.shipped, last_round)


def packages(builds, _):
    with tempfile.TemporaryDirectory() as output:
        with_npm = 'PATH=/opt/alluvium-tests/nodejs/bin:$PATH exec "$@"'
        builds.run("bash", "-c", with_npm, "-", "deploy/packages/build", builds.shipped, "--output", output)
    builds.run_tests(builds.shipped, "test(/^clients::packages::/)")


def crossing(builds, seeds):
    for seed in seeds:
        builds.run("tests/sql/crossing/run", "--binary", builds.debug, "--seed", seed)


def drivers(*options, **variables):
    """The suite that loses computes under real drivers."""

    def run(builds, seeds):
        for seed in seeds:
            builds.run("tests/gateway/drivers/run", "--binary", builds.debug, "--seed", seed, *options, **variables)

    return Suite(run, ("drivers", "debug"), seeds=1)


def spark(builds, _):
    builds.run("tests/clients/spark/run", "--binary", builds.debug)


def postgis(builds, seeds):
    builds.run("tests/clients/postgis/run", "--binary", builds.debug, "django", "geoalchemy2", "systems", "import")
    for seed in seeds:
        builds.run("tests/clients/postgis/run", "--binary", builds.debug, "--seed", seed, "shapes")
    for entries in ("statement=shapes-*", "event=shapes-*"):
        builds.run("tests/sql/crossing/run", "--binary", builds.debug, "--postgis", "--seed", seeds[0], "--cases", 600, entries)


def benchmarks(builds, _):
    builds.run("benches/run", "--smallest", "--binary", builds.shipped)


def footprint(builds, _):
    """Compares the footprint of short transactions with the recorded one, so that neither small losses nor an old profile go unseen."""
    builds.run("benches/transactions/footprint", "--binary", builds.shipped, "--max-growth-percent=10")


def rustdoc(builds, _):
    # Rustdoc needs the checked metadata of all crates. With the two variables that `cargo clippy` sets, Cargo reuses the gate's.
    document = 'RUSTC_WORKSPACE_WRAPPER="$(rustc --print sysroot)/bin/clippy-driver" exec cargo doc --workspace --no-deps --locked'
    clippy_arguments = "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__"
    builds.run("tests/cached", "bash", "-c", document, CLIPPY_ARGS=clippy_arguments, RUSTDOCFLAGS="-D warnings")


def no_default_features(builds, _):
    selection = ["-p", "alluvium", "--all-targets", "--no-default-features"]
    builds.run("tests/cached", "cargo", "clippy", "--locked", *selection, "--", "-D", "warnings")


SLOW_FUZZ_TARGETS = "test(/^fuzz::(copy|wire|xml|pgp|parquet)$/)"

SUITES = {
    "sim-storage": combined(
        simulation(400),
        simulation(1000, "--failed-syncs"),
        simulation(300, "--restore"),
        simulation(20, "--ageing"),
        simulation(60, "--zones"),
        simulation(60, "--log-minority"),
        simulation(40, "--outage-reads"),
        single_simulations(10, "--outage"),
    ),
    "sim-computes": combined(
        simulation(100, "--failover"),
        simulation(1000, "--histories"),
        simulation(200, "--replica-reads=current"),
        simulation(40, "--takeovers"),
        single_simulations(60, "--branch-computes"),
    ),
    "sim-sessions": combined(
        simulation(300, "--sql"),
        simulation(600, "--gateway"),
        simulation(400, "--schema-changes"),
        simulation(100, "--vectors"),
    ),
    "oracles": combined(
        search(20, "test(differential::statements)"),
        search(2_000, "test(lock_oracle::)"),
        search(2_000, "test(plugins::generated_transactions)"),
        search(3_000, "test(work_oracle::cliffs)"),
        streams(300, "test(analytic::random_queries)"),
        streams(2000, "test(patterns::patterns_match)"),
        exhaustive("test(plan_oracle::)", "ALLUVIUM_PLAN_ORACLE"),
    ),
    "fuzzing": combined(
        search(300_000, f"test(/^fuzz::/) - {SLOW_FUZZ_TARGETS}"),
        search(3_000, SLOW_FUZZ_TARGETS),
        search(1_500, "test(any_statement::)"),
    ),
    "scripts": combined(
        exhaustive("test(in_their_forms)", "ALLUVIUM_FORMS"),
        exhaustive("test(query_forms::moving::)", "ALLUVIUM_GATEWAY_SCRIPTS"),
        exhaustive("test(query_forms::forwarded::)", "ALLUVIUM_FORWARDED_SCRIPTS"),
    ),
    "crossing": Suite(crossing, seeds=1),
    "driver-losses": combined(
        drivers(),
        drivers("--kills=100", "pdo", "laravel"),
        # The proxies that cut at exact messages cannot follow a connection that sessions share.
        drivers("--kills=60", ALLUVIUM_GATEWAY_OWN_CONNECTIONS=0),
    ),
    "integrations": combined(Suite(spark, ("spark", "debug")), Suite(postgis, ("postgis", "debug"), seeds=3)),
    "full-sizes": Suite(full_sizes),
    "other-builds": combined(Suite(rustdoc, needs=()), Suite(no_default_features, needs=())),
    "release": combined(Suite(packages, ("tests", "shipped")), Suite(upgrade, ("tests", "shipped", "oldest"))),
    "strict-limits": Suite(strict_limits, ("namespaces", "tests", "shipped"), seeds=1),
    "attacks": combined(
        search(100, "test(hostile::no_generated)", build="shipped"),
        search(5, "test(tripwires::no_generated)", build="shipped"),
    ),
    "performance": combined(
        search(500, "test(work_oracle::queries)", build="shipped"),
        Suite(footprint, ("valgrind", "tests", "shipped")),
        Suite(benchmarks, ("tests", "shipped")),
    ),
}
