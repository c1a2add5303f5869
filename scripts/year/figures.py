"""The figures of the console's overview and week, compared with what the firm's own books say."""

import re
from collections import defaultdict
from decimal import Decimal
from functools import partial

from .cluster import Node
from .common import DAY, Json, eventually, expect, from_text, to_text
from .ledger import EURO_RATES, RETENTION, Ledger, Payment

WEEK = 7 * DAY
OUTCOMES = ("approve", "challenge", "review", "decline", "block")


def check_figures(node: Node, ledger: Ledger) -> None:
    """Checks all retained days at once, as the overview does, and then their first and their last week."""
    now = node.cluster.clock.now()
    days = [day for day in ledger.by_day if now < day + RETENTION]
    if not days:
        return

    start = min(days)
    end = max(days) + DAY
    for since, until in {(start, end), (start, min(end, start + WEEK)), (max(start, end - WEEK), end)}:
        eventually(partial(check_period, node, ledger, since, until))


def check_period(node: Node, ledger: Ledger, since: int, until: int) -> None:
    now = node.cluster.clock.now()
    period = {"since": to_text(since), "until": to_text(until)}
    counts = node.get("/v1/decision-counts", scope="cluster", flow="payment", estimate="true", **period)

    what = f"the figures from {period['since']} to {period['until']}"
    payments = [payment for payment in ledger.payments_since(since) if payment.sent_at < until]
    expect(what, counts.get("fates"), expected_fates(payments, now))

    for interval in counts["intervals"]:
        of_day = ledger.by_day[from_text(interval["at"])]
        lost = [payment for payment in of_day if payment.has_chargeback]
        rejected = [payment for payment in of_day if payment.resolution == "fraud"]
        expect(f"the losses of {interval['at']}", interval.get("lost", total([])), total(lost))
        expect(f"the stopped fraud of {interval['at']}", interval.get("fraud_stopped", total([])), total(rejected))

    lacks_rate = any(payment.input["currency"] not in EURO_RATES for payment in payments)
    labels_until = counts["estimate"]["labels_until"]
    notes = ["There is no rate for SEK"] * lacks_rate + ["No chargeback has arrived"] * bool(labels_until)
    expect(f"{what}, notes", [re.split(", | since", note)[0] for note in counts["notes"]], notes)

    if labels_until:
        retained = ledger.payments_since(now - RETENTION + DAY)
        arrivals = [payment.chargeback_at or 0 for payment in retained if payment.has_chargeback]
        later = [at for at in arrivals if at > from_text(labels_until) + DAY]
        expect(f"{what}, the chargebacks after the end of the labels", later, [])

    estimate = counts["estimate"]["count"]
    if estimate:
        bounds = [counts["fates"]["lost"]["count"], estimate["low"], estimate["expected"], estimate["high"]]
        expect(f"{what}, the known losses and their estimate in rising order", bounds, sorted(bounds))


def expected_fates(payments: list[Payment], now: int) -> Json:
    waiting = [payment for payment in payments if is_waiting(payment)]
    settled = [payment for payment in payments if not payment.is_stopped and not is_waiting(payment)]
    charged_back = [payment for payment in payments if payment.has_chargeback]
    stopped_by = {
        "flow": [payment for payment in payments if payment.outcome in ("decline", "block")],
        "reviewer": [payment for payment in payments if payment.resolution == "fraud"],
        "application": [payment for payment in payments if payment.has_failed_challenge],
    }
    outcomes = [payment.outcome for payment in payments]

    return {
        "decided": by_truth(payments, now),
        "went_through": total(settled),
        "lost": total(charged_back),
        "charged_back": total(charged_back),
        "in_review": total(waiting),
        "stopped": by_truth([payment for payment in payments if payment.is_stopped], now),
        "stopped_by": {name: total(stopped) for name, stopped in stopped_by.items() if stopped},
        "outcome_rates": {outcome: outcomes.count(outcome) / len(outcomes) for outcome in OUTCOMES if outcomes},
        "shadow": {},
        "imported": total([]),
    }


def is_waiting(payment: Payment) -> bool:
    return payment.outcome == "review" and payment.resolution is None


def by_truth(payments: list[Payment], now: int) -> Json:
    fraud = [payment for payment in payments if payment.label(now) == "positive"]
    good = [payment for payment in payments if payment.label(now) == "negative"]
    unknown = [payment for payment in payments if payment.label(now) == "unknown"]
    unknowable = [payment for payment in unknown if payment.is_stopped or payment.is_erased]
    undisputed = [payment for payment in unknown if not payment.is_stopped and not payment.is_erased]
    has_rate = (fraud or good) and 2 * len(unknowable) <= len(payments)

    return {
        "all": total(payments),
        "fraud": total(fraud),
        "good": total(good),
        "undisputed": total(undisputed),
        "unknowable": total(unknowable),
        "fraud_rate_so_far": len(fraud) / len(payments) if has_rate else None,
    }


def total(payments: list[Payment]) -> Json:
    money: dict[str, Decimal] = defaultdict(Decimal)
    for payment in payments:
        currency, amount = payment.reported_money
        money[currency] += amount

    return {"count": len(payments), "money": {currency: float(amount) for currency, amount in money.items()}}
