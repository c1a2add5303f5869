"""The ledger: what really happened, and what the manual says must follow. It reads nothing from the product."""

import json
import sys
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path

from .common import DAY, HOUR, Json, from_text

# The `keep_days` of the flow payment, and the default of journal.retention_days.
RETENTION = 90 * DAY
MATURE_AFTER = 60 * DAY
WINDOW_BUCKETS = 60
GENERATED_START = from_text("2026-01-01T00:00:00Z")
EURO_RATES = {"EUR": Decimal(1), "USD": Decimal("0.92"), "GBP": Decimal("1.17")}

Windows = dict[str, Decimal | None]


@dataclass(slots=True)
class Payment:
    # From the generator.
    request_id: str
    at: int
    input: dict[str, Json]
    fraud: str | None
    chargeback_at: int | None
    reviewer_rejects: bool

    # From the course of the year.
    decision_id: str = ""
    sent_at: int = 0
    answered_at: int = 0
    windows: Windows = field(default_factory=dict)
    outcome: str = ""
    resolution: str | None = None
    has_chargeback: bool = False
    has_failed_challenge: bool = False
    is_erased: bool = False

    @property
    def amount(self) -> Decimal:
        return Decimal(self.input["amount"])

    @property
    def reported_money(self) -> tuple[str, Decimal]:
        """The currency and the amount that reports and windows must show."""
        currency = self.input["currency"]
        return ("EUR", self.amount * EURO_RATES[currency]) if currency in EURO_RATES else (currency, self.amount)

    @property
    def account(self) -> str | None:
        return self.input.get("account_id")

    @property
    def is_stopped(self) -> bool:
        return self.outcome in ("decline", "block") or self.resolution == "fraud" or self.has_failed_challenge

    def label(self, now: int) -> str:
        if self.has_chargeback or self.resolution == "fraud":
            return "positive"
        if self.resolution == "legitimate":
            return "negative"

        is_mature = now >= self.sent_at + MATURE_AFTER
        return "negative" if is_mature and not self.is_stopped and not self.is_erased else "unknown"


@dataclass(slots=True)
class Merchant:
    unit: str
    owner: dict[str, str]
    # The name that the owner has, or would have, in the sanctions list.
    listed_as: str
    iban: str | None
    # The state in which a reviewer has left the owner's hit.
    reviewed_as: str | None = None
    is_terminated: bool = False


def read_traffic(file: Path, start: int) -> Iterator[Payment]:
    """Reads the generator's payments, and moves their first day to `start`."""
    shift = start - GENERATED_START

    with file.open() as lines:
        for number, line in enumerate(lines):
            row = json.loads(line)
            yield Payment(
                request_id=f"order-{number}",
                at=from_text(row["at"]) + shift,
                input={sys.intern(name): value for name, value in row["input"].items()},
                fraud=row["fraud"],
                chargeback_at=row["chargeback_at"] and from_text(row["chargeback_at"]) + shift,
                reviewer_rejects=row["reviewer_rejects"],
            )


class Window:
    """A sum by key, over a plain list of events."""

    def __init__(self, length: int) -> None:
        self.bucket = length // WINDOW_BUCKETS
        self.events: dict[str, list[tuple[int, Decimal | int]]] = defaultdict(list)

    def add(self, key: str | None, at: int, value: Decimal | int = 1) -> None:
        if key is not None:
            self.events[key].append((at, value))

    def read(self, key: str | None, now: int) -> Decimal | None:
        if key is None:
            return None

        # docs/reference/rules.md: a window is 60 whole buckets, and ends with the bucket of the request.
        end = (now // self.bucket + 1) * self.bucket
        start = end - WINDOW_BUCKETS * self.bucket
        return Decimal(sum(value for at, value in self.events[key] if start <= at < end))


class Ledger:
    def __init__(self) -> None:
        self.by_day: dict[int, list[Payment]] = defaultdict(list)
        self.awaiting_review: list[Payment] = []
        self.awaiting_chargeback: list[Payment] = []

        self.device_payments = Window(HOUR)
        self.account_spend = Window(DAY)
        self.card_payments = Window(30 * DAY)
        self.card_frauds = Window(90 * DAY)

        # The policy, as the firm's people last set it.
        self.spend_limit = 900
        self.new_device_limit = 250
        self.sanctioned: list[str] = []
        self.blocked_until: dict[str, int] = {}
        # The period of each block of a device. A backtest must not use a block before it was made.
        self.block_periods: dict[str, list[range]] = {}
        # The ends of the blocks of stolen cards. No payment has such a card.
        self.card_blocks: tuple[int, ...] = ()
        self.watched_merchants: set[str] = set()
        self.purpose = "Release 0."
        # For each account in the list fraud_accounts, the case that has added it.
        self.listing_cases: dict[str, int] = {}

        self.merchants: dict[str, Merchant] = {}
        # The owners whom the next edition lists, and the births of those whom it lists as Japanese.
        self.awaiting_listing: list[str] = []
        self.japanese_births: dict[str, str] = {}

    def has_hit(self, merchant: Merchant) -> bool:
        return merchant.listed_as in self.sanctioned and not merchant.is_terminated

    def decide(self, payment: Payment) -> None:
        """Gives a payment its windows and its outcome, and counts it."""
        card = payment.input["card_id"]
        device = payment.input["device_id"]
        currency, amount = payment.reported_money
        wallet = f"{payment.account} in {currency}" if payment.account else None

        payment.windows = {
            "device_payments_1h": self.device_payments.read(device, payment.at),
            "account_spend_24h": self.account_spend.read(wallet, payment.at),
            "card_payments_30d": self.card_payments.read(card, payment.at),
            "card_frauds_90d": self.card_frauds.read(card, payment.at),
        }
        payment.outcome = self.apply_policy(payment)

        self.device_payments.add(device, payment.at)
        self.account_spend.add(wallet, payment.at, amount)
        self.card_payments.add(card, payment.at)

        self.by_day[payment.sent_at // DAY * DAY].append(payment)
        if payment.outcome == "review":
            self.awaiting_review.append(payment)
        if payment.fraud:
            self.awaiting_chargeback.append(payment)

    def apply_policy(self, payment: Payment) -> str:
        windows = {name: value or 0 for name, value in payment.windows.items()}
        # A rule with a window has its limits in the reporting currency.
        _, converted = payment.reported_money

        if payment.input.get("beneficiary_name") in self.sanctioned:
            return "block"
        if any(payment.at in period for period in self.block_periods.get(payment.input["device_id"], [])):
            return "block"

        if windows["device_payments_1h"] >= 4:
            return "decline"
        if windows["card_frauds_90d"] >= 1 and converted > 100:
            return "decline"

        if payment.account and windows["account_spend_24h"] + converted > self.spend_limit:
            return "review"
        if payment.input["device_age_days"] < 7 and payment.amount > self.new_device_limit:
            return "review"

        if windows["card_payments_30d"] == 0 and converted > 300:
            return "challenge"
        return "approve"

    def take_open_cases(self) -> list[list[Payment]]:
        """Returns the payments of each open case: one case for an account, and one for each guest payment."""
        cases = defaultdict(list)
        for payment in self.awaiting_review:
            cases[payment.account or payment.request_id].append(payment)

        self.awaiting_review = []
        return list(cases.values())

    def take_due_chargebacks(self, now: int) -> list[Payment]:
        due = []
        waiting = []

        for payment in self.awaiting_chargeback:
            assert payment.chargeback_at
            if payment.chargeback_at > now:
                waiting.append(payment)
            elif not payment.is_stopped:
                due.append(payment)

        self.awaiting_chargeback = waiting
        return due

    def payments_since(self, since: int) -> list[Payment]:
        return [payment for day, payments in self.by_day.items() if day >= since for payment in payments]
