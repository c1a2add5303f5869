"""The README's plot: the frauds that each model has missed so far, as SVG."""

import math
from dataclasses import dataclass

WIDTH = 720
HEIGHT = 280
LEFT = 50
RIGHT = 560
TOP = 40
BOTTOM = 235


@dataclass(frozen=True)
class Line:
    name: str
    colour: str
    # The day of each missed fraud, in order.
    missed_days: list[float]


def draw(lines: list[Line], days: range) -> str:
    most = max(len(line.missed_days) for line in lines)
    step = 10 * max(1, math.ceil(most / 40))
    ceiling = step * max(1, math.ceil(most / step))

    def to_x(day: float) -> float:
        return round(LEFT + (RIGHT - LEFT) * (day - days.start) / len(days), 1)

    def to_y(count: int) -> float:
        return round(BOTTOM - (BOTTOM - TOP) * count / ceiling, 1)

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" width="{WIDTH}" '
        'font-family="sans-serif" font-size="13" fill="#333">',
        f'<rect width="{WIDTH}" height="{HEIGHT}" fill="#fff"/>',
        f'<text x="{LEFT}" y="22" font-weight="bold">Missed frauds, in total</text>',
        f'<text x="{(LEFT + RIGHT) // 2}" y="{HEIGHT - 8}" text-anchor="middle">days since going live</text>',
    ]
    for count in range(0, ceiling + 1, step):
        parts.append(f'<path d="M{LEFT} {to_y(count)}H{RIGHT}" stroke="#ddd"/>')
        parts.append(f'<text x="{LEFT - 8}" y="{to_y(count) + 4}" text-anchor="end">{count}</text>')
    for day in days[::15]:
        parts.append(f'<text x="{to_x(day)}" y="{BOTTOM + 18}" text-anchor="middle">{day - days.start}</text>')

    for line in lines:
        total = len(line.missed_days)
        steps = "".join(f"H{to_x(day)}V{to_y(count)}" for count, day in enumerate(line.missed_days, 1))
        parts.append(f'<path d="M{LEFT} {BOTTOM}{steps}H{RIGHT}" fill="none" stroke="{line.colour}" stroke-width="2"/>')
        parts.append(f'<text x="{RIGHT + 8}" y="{to_y(total) + 4}" fill="{line.colour}">{line.name}: {total}</text>')

    return "\n".join([*parts, "</svg>\n"])
