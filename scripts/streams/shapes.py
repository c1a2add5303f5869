"""The shapes of streams, and what the learning loop must achieve on each."""

import math
from dataclasses import dataclass

from .transfers import Curve, World


@dataclass(frozen=True)
class Shape:
    description: str
    world: World
    # Each new kind of fraud, with the day from which the loop must know it.
    learnt_by: dict[str, int]
    # The input for which a job must be held.
    held_for: str | None = None
    labels_declines: bool = False


def during(share: float, first_day: float = 0, end_day: float = math.inf) -> Curve:
    return lambda day: share if first_day <= day < end_day else 0


OLD_FRAUD = "takeover"
USUAL = {OLD_FRAUD: during(0.007)}

SHAPES = {
    "ramp": Shape(
        "A new fraud grows slowly, with no day on which it begins.",
        World(USUAL | {"scam": lambda day: max(0, day - 45) * 0.00015}),
        {"scam": 90},
    ),
    "waves": Shape(
        "One attack gives way to another, and then returns.",
        World(
            USUAL | {"scam": lambda day: 0.006 * (45 <= day < 70 or day >= 105), "script": during(0.006, 70, 105)},
            days=120,
        ),
        {"script": 92, "scam": 105},
    ),
    "growth": Shape(
        "The traffic triples and prices rise by half. The fraud stays the same.",
        World(USUAL, transfers_a_day=lambda day: 300 + 6 * day, prices=lambda day: 1 + day / 220),
        {},
    ),
    "small": Shape(
        "A firm with 150 transfers a day, whose reports take three weeks.",
        World(
            USUAL | {"script": during(0.007, 150)},
            history_days=140,
            days=280,
            transfers_a_day=lambda _: 150,
            mean_delay_days=21,
        ),
        {"script": 220},
    ),
    "broken": Shape(
        "An input is empty for nine days, and an attack begins meanwhile.",
        World(USUAL | {"scam": during(0.006, 55)}, broken_days=range(50, 59)),
        {"scam": 85},
        held_for="payee_age",
    ),
    "silent": Shape(
        "All reports of 15 days are lost, and an attack follows.",
        World(USUAL | {"script": during(0.006, 70)}, days=120, silent_days=range(48, 63)),
        {"script": 95},
    ),
    "quick": Shape(
        "Every fraud is reported in about a day, also a declined one.",
        World(USUAL | {"script": during(0.008, 30)}, history_days=25, days=55, mean_delay_days=1),
        {"script": 42},
        labels_declines=True,
    ),
}
