"""Draws the rates of both products for each load as bars, in SVG."""

from collections.abc import Mapping

from latency_chart import COLOURS, svg, text

LEFT, BAR_WIDTH_MAX, TOP = 110, 470, 44
BAR_HEIGHT, LOAD_HEIGHT = 18, 54


def chart(title: str, loads: Mapping[str, Mapping[str, float]]) -> str:
    """`loads` has each product's rate for each load. A rate of zero means that the product has kept none."""
    parts = []
    for row, (load, rates) in enumerate(loads.items()):
        top = TOP + row * LOAD_HEIGHT
        parts.append(text(LEFT - 12, top + BAR_HEIGHT + 5, load, "end"))
        for place, (product, rate) in enumerate(rates.items()):
            y, width = top + place * (BAR_HEIGHT + 2), BAR_WIDTH_MAX * rate / max(1, *rates.values())
            parts.append(f'<rect x="{LEFT}" y="{y}" width="{width:.0f}" height="{BAR_HEIGHT}" fill="{COLOURS[product]}"/>')
            parts.append(text(LEFT + width + 8, y + 14, f"{product}: {f'{rate:,.0f}' if rate else 'none'}", "start", COLOURS[product]))
    return svg(title, TOP + len(loads) * LOAD_HEIGHT, parts)
