"""Generated points and the measurement of searches among them, for the spatial benchmarks."""

import random

import common

TOWNS = 500


def spots(table, count, seed):
    """Longitudes and latitudes: even on the map, or in towns of very different sizes."""
    layout, draw = random.Random(0), random.Random(seed)
    towns = [(layout.uniform(-170, 170), layout.uniform(-60, 70), layout.uniform(0.02, 0.5)) for _ in range(TOWNS)]
    for _ in range(count):
        if table == "even":
            yield draw.uniform(-180, 180), draw.uniform(-90, 90)
        else:
            x, y, spread = towns[int(TOWNS * draw.random() ** 3)]
            yield draw.gauss(x, spread), draw.gauss(y, spread)


def measure(report, series, name, pair, calls):
    """The second run of some calls on both servers."""
    runs = [[session.measure(calls) for _ in range(2)][-1] for session in pair]
    (answers, ours), (expected, theirs) = runs
    report.add(series, name, ours, theirs, next(filter(None, map(common.fault, answers, expected)), ""))
    return ours, theirs
