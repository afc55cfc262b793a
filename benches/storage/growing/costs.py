"""Measures each kind of work at each size, and reports the costs."""

import collections
import dataclasses
import time

import harness

from . import figure, print_table, progress
from .servers import Cluster

ROWS_PER_GIB = {"events": 1_400_000, "documents": 400_000}
EVENTS_ALONE_PER_GIB = 2_100_000
ORDERED_LOAD, RANDOM_LOAD, READ, UPDATES, SCAN = "load in key order", "load of random keys", "point read", "two updates", "scan by the row engine"
UNITS = {ORDERED_LOAD: "row", RANDOM_LOAD: "row", READ: "transaction", UPDATES: "transaction", SCAN: "row"}
TIERS = ["primary", "standby", "gateway", "page servers", "log nodes", "control"]
SOURCES = {"disk": "compute's disk", "page_server": "page servers"}


@dataclasses.dataclass
class Cost:
    # The CPU time of each tier for one row or transaction.
    tiers_us: dict
    # False if background work was still running when the measurement ended.
    is_complete: bool
    # The pages that the cluster has read from each tier below memory.
    page_reads: dict

    @property
    def total_us(self):
        return sum(self.tiers_us.values())

    @property
    def source(self):
        """Names the tier that has answered most of the misses, with its share."""
        if not (total := sum(self.page_reads.values())):
            return "memory"
        tier = max(self.page_reads, key=self.page_reads.get)
        return f"{SOURCES[tier]}, {100 * self.page_reads[tier] / total:.0f} %"


@dataclasses.dataclass
class Step:
    """The results of one system at one size. Only the cluster has those after `costs`."""

    gib: float
    costs: dict = dataclasses.field(default_factory=dict)
    uploaded_per_log_byte: float = 0
    bucket_gib: float = 0
    peaks_mib: dict = dataclasses.field(default_factory=dict)


def grow(server, data, options):
    """Returns a step for each size."""
    steps = []
    for gib in options.gib:
        steps.append(step := Step(gib))
        load(server, data, step, options)
        if not options.load_only:
            query(server, data, step, options)
        if isinstance(server, Cluster):
            step.bucket_gib = server.bucket_bytes() / 2**30
            tiers = server.tiers()
            for name, peak in server.take_peaks().items():
                step.peaks_mib[tiers[name]] = max(step.peaks_mib.get(tiers[name], 0), peak.anonymous_mib)
            progress(f"health problems: {', '.join(sorted(server.problems())) or 'none'}")
    return steps


def measure(server, step, kind, work, settle=lambda: True):
    """Adds the cost of `work`, which returns its number of rows or transactions, and of the background work for which `settle` waits."""
    read_pages = server.page_reads if isinstance(server, Cluster) else collections.Counter
    pages_before = read_pages()
    before, begun = server.cpu_by_tier(), time.monotonic()
    count = work()
    worked = time.monotonic()
    is_complete = settle()
    tiers_us = {tier: (seconds - before[tier]) * 1e6 / count for tier, seconds in server.cpu_by_tier().items()}
    step.costs[kind] = cost = Cost(tiers_us, is_complete, read_pages() - pages_before)
    times = f"{worked - begun:.1f} s and {time.monotonic() - worked:.1f} s afterwards"
    progress(f"{server.title}, {step.gib:g} GiB, {kind}: {figure(cost.total_us)} µs a {UNITS[kind]}, {count:,} in {times}")


def load(server, data, step, options):
    def load_table(kind, table, rows_per_gib):
        measure(server, step, kind, lambda: data.load(table, round(step.gib * rows_per_gib)), lambda: server.settle(table))

    def traffic():
        server.scrape()
        return server.total("store_bytes_total", 'operation="put"'), server.log_bytes()

    before = traffic() if isinstance(server, Cluster) else None
    load_table(ORDERED_LOAD, "events", EVENTS_ALONE_PER_GIB if options.load_only else ROWS_PER_GIB["events"])
    if before:
        uploaded, logged = (now - then for now, then in zip(traffic(), before))
        step.uploaded_per_log_byte = uploaded / logged
    if not options.load_only:
        load_table(RANDOM_LOAD, "documents", ROWS_PER_GIB["documents"])


def query(server, data, step, options):
    # The first reads only warm the caches up.
    data.read(options.transactions)
    measure(server, step, READ, lambda: data.read(3 * options.transactions))
    measure(server, step, UPDATES, lambda: data.update(options.transactions), server.settle)
    measure(server, step, SCAN, lambda: data.scan("events"))
    data.scan("documents")


def panels(steps):
    """For the title of each kind of work, the costs of each system by size."""
    return {
        f"{kind}, µs a {UNITS[kind]}": {system.title: [step.costs[kind].total_us for step in own] for system, own in steps.items()}
        for kind in steps[Cluster][0].costs
    }


def report(steps, options, buffers_mib):
    print(f"Computes have {options.compute_memory_mib} MiB, with {buffers_mib} MiB of buffers, and a disk cache of {options.compute_cache_mib} MiB.")
    print(f"Page servers have {options.page_server_memory_mib} MiB and a cache of {options.page_server_cache_mib} MiB.")
    print(f"The store is {options.store_delay_ms} ms away.")
    print("Clients connect directly." if "proxies" in options.without else "Clients connect through the gateway, and through PgBouncer.")
    report_comparison(steps)
    report_tiers(steps[Cluster])
    report_storage(steps[Cluster])


def report_comparison(steps):
    rivals = [system for system in steps if system is not Cluster]
    rows = []
    for kind in steps[Cluster][0].costs:
        for index, step in enumerate(steps[Cluster]):
            ours = step.costs[kind]
            totals = {system.key: own[index].costs[kind].total_us for system, own in steps.items()}
            harness.record(kind, gib=step.gib, **totals, tiers=ours.tiers_us, is_complete=ours.is_complete)
            row = [f"{kind}, a {UNITS[kind]}", ours.source, f"{step.gib:g}", ("" if ours.is_complete else "at least ") + figure(ours.total_us)]
            for rival in rivals:
                theirs = totals[rival.key]
                # In a tiny run, PostgreSQL can take less than one tick of the kernel's clock.
                row += [figure(theirs), figure(ours.total_us / theirs) if theirs > 0 else ""]
            rows.append(row)
    print_table(["CPU µs of all servers", "pages from", "GiB", Cluster.title, *(cell for rival in rivals for cell in (rival.title, "ratio"))], rows, 2)


def report_tiers(steps):
    rows = []
    for kind in steps[0].costs:
        for step in steps:
            cost = step.costs[kind]
            rows.append([kind, f"{step.gib:g}", *(f"{100 * cost.tiers_us.get(tier, 0) / cost.total_us:.0f} %" for tier in TIERS)])
    print_table(["share of Alluvium's CPU time", "GiB", *TIERS], rows)


def report_storage(steps):
    for step in steps:
        harness.record("storage", **{name: value for name, value in vars(step).items() if name != "costs"})
    rows = [
        ["bytes uploaded for a byte of log, in the load in key order", *(figure(step.uploaded_per_log_byte) for step in steps)],
        ["size of the bucket, GiB", *(figure(step.bucket_gib) for step in steps)],
        *([f"peak anonymous memory of one process, MiB: {tier}", *(str(step.peaks_mib.get(tier, "")) for step in steps)] for tier in TIERS),
    ]
    print_table([Cluster.title, *(f"{step.gib:g} GiB" for step in steps)], rows)
