"""A second flow for the firm's payments, in which only a model decides. Nobody helps its learning loop."""

import csv
import itertools
import shutil
import time
from dataclasses import dataclass
from pathlib import Path

from .common import DAY, HOUR, Json, to_text
from .firm import Firm
from .ledger import MATURE_AFTER, Payment, read_traffic

FLOW = "scored"
MODEL = "risk"
BROKEN_FIELD = "distance_km"
KEYS = ("card_id", "account_id", "device_id")
FIELDS = (*KEYS, "amount", "channel", "mcc", "cvv_result", "device_age_days", "failed_attempts", BROKEN_FIELD)
# The firm's own data cause these marks, as in the broken week.
INPUT_MARKS = ("out_of_range", "absent_input", "windows_young")
YEAR_DAYS = 365
HISTORY_DAYS = 120
REPLAY_SECONDS_MAX = 3_600


@dataclass(slots=True)
class ScoredPayment:
    request_id: str
    at: int
    input: dict[str, Json]
    fraud: str | None
    chargeback_at: int | None
    outcome: str = "approve"


class ScoredFlow:
    """The flow's folder, its payments and its chargebacks."""

    def __init__(self, firm: Firm, start: int, days: int) -> None:
        self.firm = firm
        self.start = start
        self.folder = firm.cluster.folder / FLOW
        self.catalogue = self.folder / "catalogue"
        # A shorter calendar has shorter attacks, so its chargebacks come sooner too.
        self.scale = min(1, days / YEAR_DAYS)
        self.maturity_days = round(MATURE_AFTER * self.scale / DAY)

        broken_at = start + round(days * 0.5) * DAY
        self.broken_week = range(broken_at, broken_at + 7 * DAY)

        self.past: list[ScoredPayment] = []
        self.live: list[ScoredPayment] = []
        self.awaiting_chargeback: list[ScoredPayment] = []

    def set_up(self) -> None:
        """Trains the first model on a history without the new attacks, applies the folder, and imports the history."""
        for kind in ("flows", "labels"):
            (self.catalogue / kind).mkdir(parents=True)
        shutil.copy(Path(__file__).with_suffix(".yaml"), self.catalogue / "flows")
        (self.catalogue / "labels/disputed.yaml").write_text(
            "label: disputed\noutcomes: [{ outcome: chargeback, means: positive }]\n"
            f"mature_after: {self.maturity_days}d\n"
        )

        now = self.firm.clock.now()
        self.past = self.generate_past(now)
        self.awaiting_chargeback = [payment for payment in self.past if (payment.chargeback_at or 0) > now]
        files = self.write_files("past", self.past, now)

        node = self.firm.any_node()
        node.run("train", "--learning", *files, "--out", self.catalogue / "models" / MODEL)
        node.run("apply", self.catalogue, "--accept", "windows_young", "--why", "the first model, before its import")
        self.firm.cluster.wait_for_change()
        node.run("import", "history", *files, f"--complete-from={to_text(self.past[0].at)}")

    def generate_past(self, until: int) -> list[ScoredPayment]:
        # The generator's first new attack begins after a quarter of its days.
        days = round(HISTORY_DAYS * self.scale)
        self.firm.any_node().run("demo-data", self.folder, f"--days={4 * days}", f"--seed={self.firm.seed ^ 1}")

        file = self.folder / "traffic.jsonl"
        payments = itertools.takewhile(lambda payment: payment.at < until, read_traffic(file, self.start - days * DAY))
        past = [self.convert(payment, "past") for payment in payments]

        file.unlink()
        return past

    def convert(self, payment: Payment, prefix: str) -> ScoredPayment:
        fields = {name: payment.input[name] for name in FIELDS if name in payment.input}
        if payment.at in self.broken_week:
            # A release of the checkout sends metres.
            fields[BROKEN_FIELD] *= 1_000

        chargeback_at = payment.chargeback_at and payment.at + round((payment.chargeback_at - payment.at) * self.scale)
        return ScoredPayment(f"{prefix}-{payment.request_id}", payment.at, fields, payment.fraud, chargeback_at)

    def write_files(self, name: str, payments: list[ScoredPayment], until: int) -> list[str]:
        """Writes payments and their chargebacks up to a time. Returns the options of a command that reads them."""
        data = self.folder / f"{name}.csv"
        with data.open("w", newline="") as file:
            writer = csv.DictWriter(file, ["id", "time", *FIELDS])
            writer.writeheader()
            for payment in payments:
                writer.writerow({"id": payment.request_id, "time": to_text(payment.at), **payment.input})

        outcomes = self.folder / f"{name}-chargebacks.csv"
        lines = [
            f"{payment.request_id},{to_text(payment.chargeback_at)}\n"
            for payment in payments
            if payment.chargeback_at and payment.chargeback_at <= until
        ]
        outcomes.write_text("id,time\n" + "".join(lines))

        return [f"--catalogue={self.catalogue}", f"--flow={FLOW}", f"--data={data}", f"--outcomes={outcomes}"]

    def pay(self, original: Payment) -> None:
        payment = self.convert(original, "live")

        # One node takes all payments between two pauses of the calendar, so its windows are current.
        nodes = self.firm.cluster.nodes
        node = nodes[payment.at // (6 * HOUR) % len(nodes)]
        request = {"request_id": payment.request_id, "as_of": to_text(payment.at), "input": payment.input}
        started = time.monotonic()
        response = node.post(f"/v1/decisions/{FLOW}", request)
        seconds = time.monotonic() - started
        payment.outcome = response["outcome"]

        self.live.append(payment)
        marks = [mark for mark in response["degraded"] if not mark.startswith(INPUT_MARKS)]
        self.firm.report.count_decision(marks, seconds)
        if payment.fraud and payment.outcome != "decline":
            self.awaiting_chargeback.append(payment)

    def report_chargebacks(self) -> None:
        now = self.firm.clock.now()

        for payment in list(self.awaiting_chargeback):
            if payment.chargeback_at and payment.chargeback_at <= now:
                outcome = {
                    "id": f"chargeback-{payment.request_id}",
                    "flow": FLOW,
                    "request_id": payment.request_id,
                    "metric": "chargeback",
                    "value": True,
                    "at": to_text(payment.chargeback_at),
                }
                self.firm.any_node().post("/v1/outcomes", {"outcomes": [outcome]})
                self.awaiting_chargeback.remove(payment)

    def backtest(self, name: str, *options: str) -> list[str]:
        """Returns the outcome of each live payment by `verdict backtest` on the folder, which has the first model."""
        files = self.write_files("whole", self.past + self.live, self.firm.clock.now())
        out = self.folder / f"{name}.csv"
        report = self.firm.any_node().run(
            "backtest",
            *options,
            *files,
            f"--since={to_text(self.start)}",
            f"--out={out}",
            seconds_max=REPLAY_SECONDS_MAX,
        )
        out.with_suffix(".txt").write_text(report)

        with out.open(newline="") as file:
            return [row["outcome"] for row in csv.DictReader(file)]
