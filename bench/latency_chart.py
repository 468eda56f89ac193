"""Draws the latency of a record over the number of idle partitions, as SVG. Both axes are logarithmic."""

import math
from collections.abc import Mapping

WIDTH, HEIGHT = 720, 340
LEFT, RIGHT, TOP, BOTTOM = 64, 600, 44, 286
COLOURS = {"Kafka": "#b45309", "Ottla": "#0369a1"}
# A logarithmic axis has no zero, so "none" is drawn where this number would be.
NONE_AT = 300


def text(x: float, y: float, words: str, anchor: str = "middle", colour: str = "#374151") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" fill="{colour}">{words}</text>'


def svg(title: str, height: int, parts: list[str]) -> str:
    size = f'viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" font-family="sans-serif" font-size="13"'
    head = [f"<title>{title}</title>", f'<rect width="{WIDTH}" height="{height}" fill="white"/>', text(LEFT, 24, title, "start")]
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" {size} role="img">', *head, *parts, "</svg>\n"])


def chart(lines: Mapping[str, Mapping[int, float]]) -> str:
    """`lines` has, for each product, the milliseconds at each number of partitions."""
    steps = sorted({idle for line in lines.values() for idle in line})
    values = [ms for line in lines.values() for ms in line.values()]
    low, high = math.floor(math.log10(min(values))), math.floor(math.log10(max(values))) + 1

    def x_of(idle: int) -> float:
        return LEFT + 24 + (RIGHT - LEFT - 24) * math.log(max(idle, NONE_AT) / NONE_AT) / math.log(steps[-1] / NONE_AT)

    def y_of(ms: float) -> float:
        return BOTTOM - (BOTTOM - TOP) * (math.log10(ms) - low) / (high - low)

    parts = []
    for power in range(low, high + 1):
        y = y_of(10**power)
        parts += [f'<path d="M{LEFT} {y:.0f}H{RIGHT + 24}" stroke="#e5e7eb"/>', text(LEFT - 8, y + 4, f"{10**power:g}", "end")]
    parts += [text(x_of(idle), BOTTOM + 20, f"{idle:,}" if idle else "none") for idle in steps]
    parts.append(text((LEFT + RIGHT) / 2, BOTTOM + 42, "idle partitions in the cluster"))
    for product, line in lines.items():
        colour, points = COLOURS[product], [(x_of(idle), y_of(ms), ms) for idle, ms in sorted(line.items())]
        path = " ".join(f"{x:.0f},{y:.0f}" for x, y, _ in points)
        parts.append(f'<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="2"/>')
        for x, y, ms in points:
            parts += [f'<circle cx="{x:.0f}" cy="{y:.0f}" r="4" fill="{colour}"/>', text(x, y - 10, f"{ms:.2g}", colour=colour)]
        parts.append(text(points[-1][0] + 14, points[-1][1] + 4, product, "start", colour))
    return svg("Milliseconds for one record, with three replicas and acks=all", HEIGHT, parts)
