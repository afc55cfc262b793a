"""Draws recall against CPU as SVG."""

import math

WIDTH, HEIGHT, LEFT, RIGHT, TOP, BOTTOM = 640, 400, 64, 24, 48, 52
COLOURS = ["#1565c0", "#c45500"]


def text(x, y, content, anchor="middle", more=""):
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}"{more}>{content}</text>'


def draw(title, series):
    """`series` maps each name to its points: (ef_search, CPU in ms, recall). The axis of CPU is logarithmic."""
    points = [point for line in series.values() for point in line]
    least, most = min(cpu for _, cpu, _ in points) / 1.2, max(cpu for _, cpu, _ in points) * 1.2
    lowest = min(math.floor(min(recall for *_, recall in points) * 50), 49)

    def x(cpu):
        return LEFT + math.log(cpu / least) / math.log(most / least) * (WIDTH - LEFT - RIGHT)

    def y(recall):
        return TOP + (1 - recall) / (1 - lowest / 50) * (HEIGHT - TOP - BOTTOM)

    parts = [f'<rect width="{WIDTH}" height="{HEIGHT}" fill="#fff"/>', text(WIDTH / 2, 22, title, more=' font-size="15"')]
    for recall in (step / 50 for step in range(50, lowest - 1, -1 - (50 - lowest) // 12)):
        parts += [f'<path d="M{LEFT} {y(recall):.0f}H{WIDTH - RIGHT}" stroke="#ddd"/>', text(LEFT - 8, y(recall) + 4, f"{recall:.2f}", "end")]
    for cpu in (digit * 10.0**power for power in range(-2, 4) for digit in (1, 2, 5)):
        if least <= cpu <= most:
            parts += [f'<path d="M{x(cpu):.0f} {TOP}V{HEIGHT - BOTTOM}" stroke="#ddd"/>', text(x(cpu), HEIGHT - BOTTOM + 18, f"{cpu:g}")]
    parts.append(text(WIDTH / 2, HEIGHT - 12, "server CPU of a search, ms; points are labelled with hnsw.ef_search"))
    parts.append(text(-HEIGHT / 2, 16, "recall of the nearest 10", more=' transform="rotate(-90)"'))
    for at, ((name, line), colour) in enumerate(zip(series.items(), COLOURS)):
        path = " ".join(f"{x(cpu):.1f},{y(recall):.1f}" for _, cpu, recall in line)
        parts.append(f'<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="2"/>')
        for effort, cpu, recall in line:
            parts.append(f'<circle cx="{x(cpu):.1f}" cy="{y(recall):.1f}" r="3.5" fill="{colour}"/>')
            parts.append(text(x(cpu) + (12 if at else -12), y(recall) + (15 if at else -6), effort, more=f' fill="{colour}"'))
        parts.append(text(WIDTH - RIGHT - 12, HEIGHT - BOTTOM - 36 + 20 * at, name, "end", f' fill="{colour}" font-size="14"'))
    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" font-family="sans-serif" font-size="12">'
    return "\n".join([head, *parts, "</svg>", ""])
