"""The table by month: traffic, alerts, degraded decisions and the use of resources."""

import contextlib
import os
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median, median_high

from .cluster import Cluster
from .common import Json, expect
from .ledger import Payment

# The default of `windows.exact_timeout_ms`, which a busy machine can exceed.
EXACT_TIMEOUT_S = 0.1
# After a timeout, a node skips that home until it responds.
SKIPPED_HOME_S = 1.0

HEADINGS = (
    "    days",
    "payments",
    "frauds",
    "stopped",
    "cases",
    "chargebacks",
    "degraded",
    "alerts",
    "µs/decision",
    "memory MB",
    "disk MB",
    "store MB",
    "relative cost",
    "median MB",
    "processor s",
)
DUTIES_SHOWN = 12


@dataclass
class Month:
    first_day: int
    last_day: int = 0
    payments: int = 0
    decisions: int = 0
    frauds: int = 0
    stopped: int = 0
    cases: int = 0
    chargebacks: int = 0
    degraded: int = 0
    degraded_by: Counter[str] = field(default_factory=Counter)
    alerts: Counter[str] = field(default_factory=Counter)
    deciding_seconds: float = 0
    memory_bytes: int = 0
    disk_bytes: int = 0
    store_bytes: int = 0
    processor_seconds: float = 0
    duty_seconds: dict[str, float] = field(default_factory=dict)
    daily_costs: list[float] = field(default_factory=list)
    memory_samples: list[int] = field(default_factory=list)

    def relative_cost(self) -> float:
        return median(self.daily_costs)

    def median_memory_bytes(self) -> int:
        return median_high(self.memory_samples or [0])


@dataclass
class Day:
    decisions: int = 0
    deciding_seconds: float = 0
    # The script's own processor time for each request. That work never changes, so it shows the machine's speed.
    client_seconds: list[float] = field(default_factory=list)


class Report:
    def __init__(self, prints_table: bool) -> None:
        self.prints_table = prints_table
        self.months: list[Month] = []
        self.month = Month(first_day=1)
        self.day = Day()
        self.events: Counter[str] = Counter()
        self.last_event = "the start"
        # The first occasion of each kind of alert and mark.
        self.first_seen: dict[str, str] = {}
        self.seen_alerts: set[tuple[str, str, str]] = set()
        self.paged: set[str] = set()
        # The decisions whose only mark comes from a home's timeout, and the end of the last such episode.
        self.timeouts = 0
        self.timeout_until = 0.0
        # The result of each check of the learning loop.
        self.learning: dict[str, str] = {}
        self.classifier: dict[str, str] = {}
        self.ageing: dict[str, str] = {}

    def count_payment(self, payment: Payment, degraded: list[str], seconds: float) -> None:
        self.month.payments += 1
        self.month.frauds += payment.fraud is not None
        self.month.stopped += payment.is_stopped
        self.count_decision(degraded, seconds)

    def count_decision(self, degraded: list[str], seconds: float) -> None:
        self.day.decisions += 1
        self.month.decisions += 1
        self.month.degraded += bool(degraded)
        self.month.degraded_by.update(degraded)

        if degraded == ["windows_inexact"]:
            if seconds >= EXACT_TIMEOUT_S:
                self.timeout_until = time.monotonic() + SKIPPED_HOME_S
            self.timeouts += time.monotonic() < self.timeout_until

        for mark in degraded:
            self.first_seen.setdefault(mark, f"after {self.last_event}")

    def observe(self, cluster: Cluster) -> None:
        """Counts the alerts that have begun since the last look, and notes the memory and the duties' time."""
        memory_bytes = max(node.memory_bytes() for node in cluster.nodes)
        self.month.memory_samples.append(memory_bytes)
        self.month.memory_bytes = max(self.month.memory_bytes, memory_bytes)

        for node in cluster.nodes:
            for duty, seconds in node.take_duty_seconds().items():
                self.month.duty_seconds[duty] = self.month.duty_seconds.get(duty, 0) + seconds

        response = cluster.nodes[0].get("/v1/alerts")
        alerts = response["alerts"] + response["resolved"]
        expect("the failing duties", [alert["summary"] for alert in alerts if alert["name"] == "duty_failing"], [])

        self.paged.update(alert["name"] for alert in alerts if alert.get("page"))
        for alert in alerts:
            identity = (alert["name"], alert["subject"], alert["since"])
            if identity not in self.seen_alerts:
                self.seen_alerts.add(identity)
                self.month.alerts[alert["name"]] += 1
                self.first_seen.setdefault(alert["name"], f"after {self.last_event}: {alert['summary']}")

    def close_day(self) -> None:
        day = self.day
        self.day = Day()

        self.month.deciding_seconds += day.deciding_seconds
        if day.decisions:
            self.month.daily_costs.append(day.deciding_seconds / day.decisions / median(day.client_seconds))

    def close_month(self, cluster: Cluster, last_day: int) -> None:
        month = self.month
        month.last_day = last_day
        month.disk_bytes = max(folder_bytes(node.folder / "data") for node in cluster.nodes)
        month.store_bytes = folder_bytes(cluster.store)
        month.processor_seconds = cluster.processor_seconds() - sum(past.processor_seconds for past in self.months)

        # Two of these files show what has grown.
        for node in cluster.nodes:
            (node.folder / f"metrics-{last_day}.txt").write_text(node.request_text("GET", "/metrics"))

        if self.prints_table:
            if not self.months:
                print("  ".join(HEADINGS))
            print(format_month(month), flush=True)

        self.months.append(month)
        self.month = Month(first_day=last_day + 1)

    def to_json(self) -> Json:
        return {
            "months": [vars(month) for month in self.months],
            "events": self.events,
            "first_seen": self.first_seen,
            "learning": self.learning,
            "classifier": self.classifier,
            "ageing": self.ageing,
        }


def format_month(month: Month) -> str:
    cells = [
        f"{month.first_day}-{month.last_day}",
        month.payments,
        month.frauds,
        month.stopped,
        month.cases,
        month.chargebacks,
        month.degraded,
        month.alerts.total(),
        round(month.deciding_seconds * 1e6 / month.decisions) if month.decisions else "-",
        *(f"{size / 1e6:.1f}" for size in (month.memory_bytes, month.disk_bytes, month.store_bytes)),
        f"{month.relative_cost():.2f}" if month.daily_costs else "-",
        f"{month.median_memory_bytes() / 1e6:.1f}",
        round(month.processor_seconds),
    ]
    row = "  ".join(str(cell).rjust(len(heading)) for cell, heading in zip(cells, HEADINGS, strict=True))

    return f"{row}  {format_counts(month.degraded_by + month.alerts)}".rstrip()


def format_duties(months: list[Month]) -> str:
    """Returns a table with a column for each month, and a row for each of the dearest duties."""
    duties = {duty for month in months for duty in month.duty_seconds}
    seconds = {duty: [month.duty_seconds.get(duty, 0) for month in months] for duty in sorted(duties)}
    dearest = sorted(seconds, key=lambda duty: -max(seconds[duty]))[:DUTIES_SHOWN]

    rows = [["processor s until day", *(str(month.last_day) for month in months)]]
    rows += [[duty, *(f"{used:.1f}" for used in seconds[duty])] for duty in dearest]
    return "\n".join(name.ljust(22) + "".join(cell.rjust(7) for cell in cells) for name, *cells in rows)


def format_counts(counts: Counter[str]) -> str:
    return ", ".join(f"{name} {count}" for name, count in counts.most_common())


def folder_bytes(folder: Path) -> int:
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            # The node deletes files meanwhile.
            with contextlib.suppress(FileNotFoundError):
                total += Path(parent, name).stat().st_size
    return total
