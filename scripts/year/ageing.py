"""The checks that an old cluster needs no more processor time and memory than a young one."""

import math
from statistics import mean

from .checks import EXPIRY_SLACK
from .common import DAY, Mismatch
from .ledger import RETENTION
from .report import Report

# Two whole months must follow the retention.
DAYS_MIN = 180
COST_GROWTH_MAX = 1.2
MEMORY_GROWTH_MAX = 1.1

COST = "the cost of a decision"
MEDIAN_MEMORY = "the median of memory"
PEAK_MEMORY = "the peak of memory"
CHECKS = (COST, MEDIAN_MEMORY, PEAK_MEMORY)


def check_growth(report: Report) -> None:
    months = [month for month in report.months if month.decisions]

    # The first month is cheaper by nature: its windows are still filling, and few labels have come.
    cost = months[-1].relative_cost() / months[1].relative_cost()

    settled = [month for month in months if month.first_day * DAY > RETENTION + EXPIRY_SLACK]
    median_memory = compare_thirds([month.median_memory_bytes() for month in settled])
    peak_memory = compare_thirds([month.memory_bytes for month in settled])

    failures = []
    for name, growth, limit in [
        (COST, cost, COST_GROWTH_MAX),
        (MEDIAN_MEMORY, median_memory, MEMORY_GROWTH_MAX),
        (PEAK_MEMORY, peak_memory, MEMORY_GROWTH_MAX),
    ]:
        report.ageing[name] = f"{growth:.2f} times that of the young cluster, and the limit is {limit}"
        if growth > limit:
            failures.append(f"{name} is {report.ageing[name]}")

    if failures:
        raise Mismatch("; ".join(failures))


def compare_thirds(values: list[int]) -> float:
    """Divides the last third by the first. A single month would depend on its events."""
    third = math.ceil(len(values) / 3)
    return mean(values[-third:]) / mean(values[:third])
