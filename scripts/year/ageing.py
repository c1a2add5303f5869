"""The checks that an old cluster needs no more processor time and memory than a young one."""

import math
from statistics import mean

from .checks import EXPIRY_SLACK
from .common import DAY, Mismatch
from .report import Report

DAYS_MIN = 180
# The `keep_days` of scored.yaml. Until then the journals and the training sets still grow.
LONGEST_RETENTION = 180 * DAY
COST_GROWTH_MAX = 1.2
MEMORY_GROWTH_MAX = 1.1

COST = "the cost of a decision"
MEDIAN_MEMORY = "the median of memory"
PEAK_MEMORY = "the peak of memory"
CHECKS = (COST, MEDIAN_MEMORY, PEAK_MEMORY)


def check_growth(report: Report) -> None:
    months = [month for month in report.months if month.decisions]

    # The first month is cheaper by nature: its windows are still filling, and few labels have come.
    results = [(COST, months[-1].relative_cost() / months[1].relative_cost(), COST_GROWTH_MAX)]

    settled = [month for month in months if month.first_day * DAY > LONGEST_RETENTION + EXPIRY_SLACK]
    if len(settled) > 1:
        medians = [month.median_memory_bytes() for month in settled]
        peaks = [month.memory_bytes for month in settled]
        results.append((MEDIAN_MEMORY, compare_thirds(medians), MEMORY_GROWTH_MAX))
        results.append((PEAK_MEMORY, compare_thirds(peaks), MEMORY_GROWTH_MAX))
    else:
        report.ageing |= dict.fromkeys([MEDIAN_MEMORY, PEAK_MEMORY], "NOT RUN, it needs two months after the retention")

    failures = []
    for name, growth, limit in results:
        report.ageing[name] = f"{growth:.2f} times that of the young cluster, and the limit is {limit}"
        if growth > limit:
            failures.append(f"{name} is {report.ageing[name]}")

    if failures:
        raise Mismatch("; ".join(failures))


def compare_thirds(values: list[int]) -> float:
    """Divides the last third by the first. A single month would depend on its events."""
    third = math.ceil(len(values) / 3)
    return mean(values[-third:]) / mean(values[:third])
