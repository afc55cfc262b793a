"""The report: one HTML page that needs no other file."""

import collections
import html
import math
import statistics

from measurements import FILES, MEMORY, STORAGE

WIDTH = 1100
HEIGHT = 210
LEFT = 56
TOP = 28
BOTTOM = 22
INTERVALS = 120
SHOWN_PROBLEMS = 6
COLOURS = ["#1f6fb2", "#d9730d", "#2e8b57", "#b5348c", "#6b5bd2", "#8a6d1f"]
DASHES = ["", "7 3", "2 2", "9 3 2 3"]
STYLE = """body { font: 15px/1.45 system-ui, sans-serif; color: #222; max-width: 1100px; margin: 2em auto; padding: 0 1em }
h2 { font-size: 1.1em; margin: 1.5em 0 .3em } table { border-collapse: collapse } svg text { font-size: 11px; fill: #555 }
td, th { text-align: left; vertical-align: top; padding: .2em 1.2em .2em 0; border-bottom: 1px solid #ddd; white-space: pre-line }
.legend { margin-right: 1.2em; font-size: 13px; white-space: nowrap }"""


def table(heading, rows):
    lines = ["".join(f"<th>{name}" for name in heading), *("".join(f"<td>{html.escape(str(cell))}" for cell in row) for row in rows)]
    return f"<table><tr>{'<tr>'.join(lines)}</table>"


def by_interval(points, seconds, summarise):
    """One point for each interval that has any."""
    intervals = collections.defaultdict(list)
    for moment, value in points:
        intervals[moment // seconds].append(value)
    return [((number + 0.5) * seconds, summarise(values)) for number, values in sorted(intervals.items())]


def chart(title, series, timeline, ended, is_logarithmic=False):
    """Lines over the time of the run, before a numbered band for each event. Series of one tier share a colour."""
    highest = max((value for points in series.values() for _, value in points), default=1) or 1
    if is_logarithmic:
        ticks = [10**power for power in range(max(math.ceil(math.log10(highest)), 1) + 1)]
        share = lambda value: math.log10(max(value, 1)) / math.log10(ticks[-1])
    else:
        unit = 10 ** math.floor(math.log10(highest / 5))
        step = next(unit * factor for factor in (1, 2, 5, 10) if unit * factor * 5 >= highest)
        ticks = [step * number for number in range(math.ceil(highest / step) + 1)]
        share = lambda value: value / ticks[-1]
    x = lambda moment: round(LEFT + (WIDTH - LEFT - 20) * (moment - timeline.begun) / (ended - timeline.begun), 1)
    y = lambda value: round(HEIGHT - BOTTOM - (HEIGHT - BOTTOM - TOP) * share(value), 1)
    parts = []
    legend = []
    for number, event in enumerate(timeline.events, 1):
        box = f'x="{x(event.begun)}" y="{TOP}" width="{max(x(event.ended) - x(event.begun) - 1, 1):.1f}" height="{HEIGHT - TOP - BOTTOM}"'
        parts.append(f'<rect {box} fill="{"#f6d5d2" if event.tiers else "#e4e7ec"}"><title>{html.escape(event.name)}</title></rect>')
        parts.append(f'<text x="{x(event.begun)}" y="{TOP - 4 - number % 2 * 11}">{number}</text>')
    for tick in ticks:
        parts.append(f'<path d="M{LEFT} {y(tick)}H{x(ended)}" stroke="#0002"/><text x="{LEFT - 6}" y="{y(tick) + 4}" text-anchor="end">{tick:g}</text>')
    for tenth in range(11):
        moment = timeline.begun + (ended - timeline.begun) * tenth / 10
        parts.append(f'<text x="{x(moment)}" y="{HEIGHT - 6}" text-anchor="middle">{timeline.clock(moment)}</text>')
    tiers = collections.defaultdict(list)
    for name, points in series.items():
        members = tiers[tier := name.rstrip("0123456789")]
        stroke = f'fill="none" stroke-width="1.5" stroke="{COLOURS[list(tiers).index(tier)]}" stroke-dasharray="{DASHES[len(members)]}"'
        members.append(name)
        parts.append(f'<polyline {stroke} points="{" ".join(f"{x(moment)},{y(value)}" for moment, value in points)}"/>')
        legend.append(f'<span class="legend"><svg width="26" height="8"><path d="M0 4H26" {stroke}/></svg> {html.escape(name)}</span>')
    return f'<h2>{title}</h2><svg viewBox="0 0 {WIDTH} {HEIGHT}" role="img" aria-label="{title}">{"".join(parts)}</svg><div>{" ".join(legend)}</div>'


def write(path, summary, verdicts, counts, timeline, ended, measurements, tpcc):
    """`verdicts` has a list of problems for each claim, and `counts` is the first result of `errors.judge`."""
    seconds = (ended - timeline.begun) / INTERVALS
    latencies = collections.defaultdict(list)
    for request in timeline.requests:
        latencies[request.source].append((request.begun, (request.ended - request.begun) * 1000))
    outcomes = [(claim, "\n".join([f"FAILED ({len(problems)})", *problems[:SHOWN_PROBLEMS]]) if problems else "yes") for claim, problems in verdicts.items()]
    parts = [f"<h1>The rehearsal has {'failed' if any(verdicts.values()) else 'passed'}</h1><p>{html.escape(summary)}", table(["claim", "holds"], outcomes)]
    for name, summarise in [("Median", statistics.median), ("Highest", max)]:
        series = {source: by_interval(points, seconds, summarise) for source, points in sorted(latencies.items())}
        parts.append(chart(f"{name} latency of the requests in {seconds:.0f} s (ms)", series, timeline, ended, is_logarithmic=True))
    if result := tpcc and tpcc.result():
        rates = [(tpcc.begun + second, count * 60) for second, count in enumerate(result["by_second"])]
        parts.append(chart("TPC-C (new orders a minute)", {"new orders": by_interval(rates, max(seconds, 10), statistics.mean)}, timeline, ended))
    for kind, title in [(MEMORY, "Resident memory (MiB)"), (FILES, "Open files"), (STORAGE, "Storage (MiB)")]:
        parts.append(chart(title, measurements.series[kind], timeline, ended))
    events = [(number, timeline.clock(event.begun), f"{event.ended - event.begun:.0f}", event.name) for number, event in enumerate(timeline.events, 1)]
    parts += ["<h2>Events</h2><p>A red band is a fault, and a grey one must cause no error.", table(["number", "time", "seconds", "event"], events)]
    parts += ["<h2>Documented errors</h2>", table(["seen by", "error", "page", "count"], [(*key, count) for key, count in sorted(counts.items())])]
    if result:
        rows = [(kind, found["count"], *(f"{found[name]:.0f}" for name in ("p50", "p99", "highest"))) for kind, found in result["latencies"]]
        parts += [f"<h2>Latency of TPC-C (ms)</h2><p>Transactions were repeated {result['repeated']} times.", table(["transaction", "count", "median", "p99", "highest"], rows)]
    path.write_text(f'<!doctype html><html lang="en"><meta charset="utf-8"><title>Rehearsal</title><style>{STYLE}</style>\n' + "\n".join(parts))
