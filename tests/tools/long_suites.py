"""The suites of `tests/long`. A new suite needs one entry in `SUITES`."""

import re
import shutil
import tempfile
from typing import Callable, NamedTuple

from .long_builds import FOLDER


class Suite(NamedTuple):
    """One unit of the record."""

    # A function of the `Builds` and a range of seeds, which raises `SubprocessError` if the suite fails.
    run: Callable
    # The properties of `Builds` that the suite uses. They are built before its time is taken.
    needs: tuple = ("debug",)
    # The number of new seeds in one run.
    seeds: int = 0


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


def search(count, selection, first_variable, count_variable=None, build="debug"):
    """A generated test, which reads its first seed and its number of inputs from two environment variables."""

    def run(builds, seeds):
        variables = {first_variable: seeds.start, count_variable or f"{first_variable}S": len(seeds)}
        builds.run_tests(getattr(builds, build), selection, **variables)

    return Suite(run, ("tests", build), count)


def streams(selection, seed_variable, **variables):
    """A generated test that draws all its inputs from one seed."""

    def run(builds, seeds):
        for seed in seeds:
            builds.run_tests(builds.debug, selection, **{seed_variable: seed}, **variables)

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
    for seed in seeds:
        builds.run_tests(builds.shipped, selection, "strict", ALLUVIUM_FULL_SIZE=1, ALLUVIUM_SEED=seed)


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


def drivers(*options):
    """The suite that loses computes under real drivers."""

    def run(builds, seeds):
        for seed in seeds:
            builds.run("tests/gateway/drivers/run", "--binary", builds.debug, "--seed", seed, *options)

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
    builds.run("benches/smallest", "--binary", builds.shipped)


def instructions(builds, _):
    """Compares the instructions of short transactions with those of version 0.4.0, so that small losses cannot add up unseen."""
    builds.run("benches/transactions/instructions", builds.oldest, builds.release, "--max-growth-percent=5")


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
    "sim": simulation(400),
    "sim-failover": simulation(100, "--failover"),
    "sim-restore": simulation(300, "--restore"),
    "sim-histories": simulation(1000, "--histories"),
    "sim-ageing": simulation(20, "--ageing"),
    "sim-sql": simulation(300, "--sql"),
    "sim-gateway": simulation(600, "--gateway"),
    "sim-schema-changes": simulation(400, "--schema-changes"),
    "sim-current-reads": simulation(200, "--replica-reads=current"),
    "sim-vectors": simulation(100, "--vectors"),
    "sim-zones": simulation(60, "--zones"),
    "sim-takeovers": simulation(40, "--takeovers"),
    "sim-log-minority": simulation(60, "--log-minority"),
    "sim-outage-reads": simulation(40, "--outage-reads"),
    "sim-outage": single_simulations(10, "--outage"),
    "sim-branch-computes": single_simulations(60, "--branch-computes"),
    "differential": search(20, "test(differential::statements)", "ALLUVIUM_DIFFERENTIAL_SEED"),
    "crossing": Suite(crossing, seeds=1),
    "drivers": drivers(),
    "drivers-kills": drivers("--kills=100", "pdo", "laravel"),
    "spark": Suite(spark, ("spark", "debug")),
    "postgis": Suite(postgis, ("postgis", "debug"), seeds=3),
    "lock-oracle": search(2_000, "test(lock_oracle::)", "ALLUVIUM_SCHEDULES_SEED"),
    "analytic": streams("test(analytic::random_queries)", "ALLUVIUM_ANALYTIC_SEED", ALLUVIUM_ANALYTIC_QUERIES=300),
    "patterns": streams("test(patterns::patterns_match)", "ALLUVIUM_SEED", ALLUVIUM_PATTERNS=2000),
    "any-statement": search(1_500, "test(any_statement::)", "ALLUVIUM_SEED", "ALLUVIUM_STATEMENTS"),
    "decoding": search(2_000, "test(plugins::generated_transactions)", "ALLUVIUM_DECODING_SEED"),
    "fuzz": search(300_000, f"test(/^fuzz::/) - {SLOW_FUZZ_TARGETS}", "ALLUVIUM_FUZZ_SEED"),
    "fuzz-slow": search(3_000, SLOW_FUZZ_TARGETS, "ALLUVIUM_FUZZ_SEED"),
    "plan-oracle": exhaustive("test(plan_oracle::)", "ALLUVIUM_PLAN_ORACLE"),
    "scripts-all-forms": exhaustive("test(in_their_forms)", "ALLUVIUM_FORMS"),
    "scripts-gateway": exhaustive("test(query_forms::moving::)", "ALLUVIUM_GATEWAY_SCRIPTS"),
    "scripts-forwarded": exhaustive("test(query_forms::forwarded::)", "ALLUVIUM_FORWARDED_SCRIPTS"),
    "full-sizes": Suite(full_sizes),
    "rustdoc": Suite(rustdoc, needs=()),
    "no-default-features": Suite(no_default_features, needs=()),
    "packages": Suite(packages, ("tests", "shipped")),
    "strict-limits": Suite(strict_limits, ("namespaces", "tests", "shipped"), seeds=1),
    "upgrade": Suite(upgrade, ("tests", "shipped", "oldest")),
    "hostile": search(100, "test(hostile::no_generated)", "ALLUVIUM_HOSTILE_SEED", build="shipped"),
    "tripwires": search(5, "test(tripwires::no_generated)", "ALLUVIUM_TRIPWIRES_SEED", build="shipped"),
    "work-oracle": search(500, "test(work_oracle::queries)", "ALLUVIUM_WORK_SEED", build="shipped"),
    "cliffs": search(3_000, "test(work_oracle::cliffs)", "ALLUVIUM_WORK_SEED"),
    "instructions": Suite(instructions, ("valgrind", "release", "oldest")),
    "benchmarks": Suite(benchmarks, ("tests", "shipped")),
}
