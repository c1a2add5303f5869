"""An analyst proposes a stricter rule. Every figure that the approver reads must equal the ledger's."""

from collections import defaultdict
from collections.abc import Iterator

from .common import DAY, Json, expect, to_text
from .firm import Firm
from .ledger import RETENTION, Payment

DRAFT = "stricter"
DECLINE_ABOVE = 350
REVIEW_ABOVE = 200
OUTCOMES = ["approve", "challenge", "review", "decline", "block"]
STOPS = ("decline", "block")
HALF_CENT = 0.005

Figures = dict[str, float]


def propose_rule(firm: Firm) -> None:
    """Backtests a draft on all records, reads it at any node, and discards it."""
    node = firm.any_node()
    rule_set = node.get("/v1/objects/rule_set/desk")["body"]
    rule_set["rules"] += [
        {"id": "large", "when": f"amount > {DECLINE_ABOVE}", "then": {"outcome": "decline"}},
        {"id": "medium", "when": f"amount > {REVIEW_ABOVE}", "then": {"outcome": "review"}},
    ]
    changes = [{"kind": "rule_set", "name": "desk", "op": "put", "body": rule_set}]
    node.post(f"/v1/drafts/{DRAFT}", {"why": "large payments", "changes": changes})

    since = firm.clock.now() - RETENTION + 2 * DAY
    started = firm.clock.now()
    node.run("drafts", "backtest", DRAFT, "--flow", "payment", "--since", to_text(since))
    ended = firm.clock.now()

    firm.cluster.wait_for_change()
    found = read_figures(firm.any_node().get(f"/v1/drafts/{DRAFT}")["draft"]["backtest"])
    node.request("DELETE", f"/v1/drafts/{DRAFT}")

    # A payment may mature while the backtest runs, so a figure lies between those of its start and its end.
    payments = [payment for payment in firm.ledger.payments_since(0) if payment.at >= since and not payment.is_erased]
    first = count_figures(firm, payments, started)
    last = count_figures(firm, payments, ended)
    expect("whether the draft stops undisputed payments", first["undisputed_stopped.count"] > 0, True)

    for name in sorted({*found, *first, *last}):
        value = found.get(name, 0)
        low, high = sorted([first[name], last[name]])
        if not low - HALF_CENT <= value <= high + HALF_CENT:
            expect(f"the draft's figure {name}", value, last[name])


def read_figures(backtest: Json) -> Figures:
    impact = backtest.pop("impact")
    impact["outcomes"] = {row["outcome"]: row for row in impact["outcomes"]}
    return dict(flatten(backtest | impact, ()))


def flatten(value: Json, path: tuple[str, ...]) -> Iterator[tuple[str, float]]:
    """Returns all numbers of a document with their paths."""
    if isinstance(value, int | float):
        yield ".".join(path), value
    elif isinstance(value, dict | list):
        for key, member in value.items() if isinstance(value, dict) else enumerate(value):
            yield from flatten(member, (*path, str(key)))


def count_figures(firm: Firm, payments: list[Payment], now: int) -> Figures:
    figures: Figures = defaultdict(float)

    for payment in payments:
        truth = truth_of(payment, now)
        before = firm.ledger.apply_policy(payment)
        after = max(before, drafted_outcome(payment), key=OUTCOMES.index)

        figures["decisions"] += 1
        figures["changed"] += before != after
        alarms = {"fraud": "caught", "good": "false_alarms"}.get(truth, "unlabelled_alarms")
        for side, outcome in enumerate([before, after]):
            figures[f"{alarms}.{side}"] += outcome != "approve"

        currency, amount = payment.reported_money
        for name in sums_of(payment, truth, before, after):
            figures[f"{name}.count"] += 1
            figures[f"{name}.money.{currency}"] += float(amount)

    return figures


def drafted_outcome(payment: Payment) -> str:
    if payment.amount > DECLINE_ABOVE:
        return "decline"
    return "review" if payment.amount > REVIEW_ABOVE else "approve"


def truth_of(payment: Payment, now: int) -> str:
    without_label = "unknowable" if payment.is_stopped else "undisputed"
    return {"positive": "fraud", "negative": "good"}.get(payment.label(now), without_label)


def sums_of(payment: Payment, truth: str, before: str, after: str) -> Iterator[str]:
    """Returns the names of the sums in which a payment counts."""
    groups = [f"outcomes.{before}.before", f"outcomes.{after}.after"]

    if after in STOPS and before not in STOPS:
        groups.append("stopped")
        if truth != "fraud" and not payment.is_stopped:
            yield "undisputed_stopped"
    elif before == "approve" != after:
        groups.append("delayed")

    for group in groups:
        yield f"{group}.all"
        yield f"{group}.{truth}"

    for side, outcome in enumerate([before, after]):
        is_passed_review = outcome == "review" and payment.resolution == "legitimate"
        if truth == "fraud" and (outcome in ("approve", "challenge") or is_passed_review):
            yield f"lost.{side}"
