"""Draws cost against size as SVG, with a panel for each kind of work."""

import math

COLUMNS, PANEL_WIDTH, PANEL_HEIGHT = 3, 290, 230
# The edges of the plot within its panel.
LEFT, RIGHT, TOP, BOTTOM = 56, 274, 44, 194
# The colour and the dashes of each system's line.
STYLES = {"Alluvium": ("#b45309", "none"), "PostgreSQL": ("#336791", "none"), "PostgreSQL with two standbys": ("#336791", "5 4")}


def text(x, y, content, anchor="start", weight="normal"):
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" font-weight="{weight}">{content}</text>'


def line(system, points):
    colour, dashes = STYLES[system]
    path = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
    fill = colour if dashes == "none" else "white"
    parts = [f'<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}"/>']
    return parts + [f'<circle cx="{x:.1f}" cy="{y:.1f}" r="3.5" fill="{fill}" stroke="{colour}" stroke-width="1.5"/>' for x, y in points]


def ticks(highest):
    """At most six round values, from zero to at least `highest`."""
    power = 10 ** math.floor(math.log10(highest / 5))
    step = next(digit * power for digit in (1, 2, 5, 10) if 5 * digit * power >= highest)
    return [step * number for number in range(math.ceil(highest / step) + 1)]


def panel(title, sizes, series):
    """The axis of size is logarithmic. That of cost is linear, and begins at zero."""
    values = ticks(max(max(costs) for costs in series.values()))

    def x(size):
        share = math.log(size / sizes[0]) / math.log(sizes[-1] / sizes[0]) if len(sizes) > 1 else 0.5
        return LEFT + 16 + share * (RIGHT - LEFT - 32)

    def y(cost):
        return BOTTOM - cost / values[-1] * (BOTTOM - TOP)

    parts = [text(16, 24, title, weight="bold")]
    for value in values:
        parts += [f'<path d="M{LEFT} {y(value):.0f}H{RIGHT}" stroke="#ddd"/>', text(LEFT - 6, y(value) + 4, f"{value:,g}", "end")]
    parts += [text(x(size), BOTTOM + 20, f"{size:g} GiB", "middle") for size in sizes]
    for system, costs in reversed(series.items()):
        parts += line(system, [(x(size), y(cost)) for size, cost in zip(sizes, costs)])
    return parts


def legend(systems):
    parts = [text(16, 64, "CPU time of all servers, by size", weight="bold"), text(16, 84, "Lower is better.")]
    for number, system in enumerate(systems):
        y = 114 + 24 * number
        parts += [*line(system, [(20, y), (56, y)]), text(68, y + 4, system)]
    return parts


def draw(sizes, panels):
    """`panels` maps each title to the systems, and each system to its cost at each size. The legend follows the last panel."""
    cells = [panel(title, sizes, series) for title, series in panels.items()] + [legend(next(iter(panels.values())))]
    width, height = min(len(cells), COLUMNS) * PANEL_WIDTH + 20, math.ceil(len(cells) / COLUMNS) * PANEL_HEIGHT
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="sans-serif" font-size="12">']
    parts.append(f'<rect width="{width}" height="{height}" fill="white"/>')
    for number, cell in enumerate(cells):
        row, column = divmod(number, COLUMNS)
        parts += [f'<g transform="translate({column * PANEL_WIDTH} {row * PANEL_HEIGHT})">', *cell, "</g>"]
    return "\n".join([*parts, "</svg>", ""])
