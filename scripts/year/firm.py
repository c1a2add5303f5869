"""The firm's daily work: its checkout, its reviewers, and its feed of chargebacks."""

import random
import time
from collections import defaultdict

from .cluster import Cluster, Node
from .common import DAY, Json, eventually, expect, from_text, to_text
from .ledger import EURO_RATES, RETENTION, Ledger, Payment
from .report import Report

RETRY_SHARE = 0.005
# The shares of thieves and of honest customers who fail 3-D Secure.
THIEF_FAILURES = 0.6
HONEST_FAILURES = 0.1
# No payment is sent in the last seconds of a day, so that its day is certain.
MIDNIGHT_MARGIN = 30_000
# The longest time that a resolution takes, so that each entry must stay.
LISTED_FOR = "3650d"
CASES_PER_MISTAKE = 10
RATE_MISSING = "rate_missing"
PROBE = {"amount": 1, "currency": "EUR", "card_id": "probe", "device_id": "probe", "device_age_days": 100}


class Firm:
    def __init__(self, cluster: Cluster, report: Report, seed: int) -> None:
        self.cluster = cluster
        self.clock = cluster.clock
        self.repository = cluster.folder / "repository"
        self.report = report
        self.ledger = Ledger()
        self.seed = seed
        self.random = random.Random(seed)
        # The choice of nodes depends on timing, so it must not consume the numbers of the story.
        self.balancer = random.Random(seed)

        # For each node and grouping key, the real time of the last event that another node counted.
        self.changed_at: dict[tuple[Node, str], float] = defaultdict(float)
        self.beneficiaries: list[str] = []
        self.suspect_devices: set[str] = set()
        self.intended_limit = self.ledger.new_device_limit

    def any_node(self) -> Node:
        return self.balancer.choice(self.cluster.nodes)

    def pay(self, payment: Payment) -> None:
        self.clock.step_to(payment.at)
        self.clock.step_to((self.clock.now() + MIDNIGHT_MARGIN) // DAY * DAY)
        if self.beneficiaries:
            payment.input["beneficiary_name"] = self.beneficiaries.pop()

        keys = [payment.input[name] for name in ("card_id", "device_id", "account_id") if name in payment.input]
        node = eventually(lambda: self.choose_current_node(keys))
        request = {"request_id": payment.request_id, "as_of": to_text(payment.at), "input": payment.input}

        payment.sent_at = self.clock.now()
        started = time.monotonic()
        response = self.decide(node, request)
        seconds = time.monotonic() - started
        payment.answered_at = self.clock.now()
        payment.decision_id = response["decision_id"]
        self.note_change(keys, origin=node)

        self.ledger.decide(payment)
        marks = [mark for mark in response["degraded"] if mark != RATE_MISSING]
        lacks_rate = payment.input["currency"] not in EURO_RATES
        expect(f"whether {payment.request_id} lacks a rate", RATE_MISSING in response["degraded"], lacks_rate)
        self.report.count_payment(payment, marks, seconds)
        expect(f"the outcome of {payment.request_id} ({payment.decision_id})", response["outcome"], payment.outcome)

        if self.random.random() < RETRY_SHARE:
            retried = node.post("/v1/decisions/payment", request)
            expect(f"the retry of {payment.request_id}", retried["decision_id"], payment.decision_id)

        if payment.outcome == "challenge":
            self.challenge(node, payment)

    def challenge(self, node: Node, payment: Payment) -> None:
        payment.has_failed_challenge = self.random.random() < (THIEF_FAILURES if payment.fraud else HONEST_FAILURES)
        outcome = {
            "id": f"three-ds-{payment.request_id}",
            "decision_id": payment.decision_id,
            "metric": "three_ds",
            "value": "failed" if payment.has_failed_challenge else "passed",
        }
        node.post("/v1/outcomes", {"outcomes": [outcome]})

    def decide(self, node: Node, request: Json) -> Json:
        sent = time.monotonic()
        client_seconds = time.thread_time()
        response = node.post("/v1/decisions/payment", request)
        self.report.day.client_seconds.append(time.thread_time() - client_seconds)

        lag_ms = response["windows"]["lag_ms"] + 1
        node.current_at = max(node.current_at, sent - lag_ms / 1_000)
        return response

    def choose_current_node(self, keys: list[str]) -> Node:
        """Returns a node that must know all events of the keys, by the lag that it has reported.

        Hours pass here within the milliseconds that nodes need to exchange their counts.
        """
        for node in self.balancer.sample(self.cluster.nodes, len(self.cluster.nodes)):
            if self.is_current(node, keys):
                return node

        self.decide(node, {"input": PROBE, "test": True})
        expect(f"whether the windows of {node.name} are current", self.is_current(node, keys), True)
        return node

    def is_current(self, node: Node, keys: list[str]) -> bool:
        return all(self.changed_at[node, key] <= node.current_at for key in keys)

    def note_change(self, keys: list[str], origin: Node | None = None) -> None:
        for node in self.cluster.nodes:
            if node is not origin:
                self.changed_at.update({(node, key): time.monotonic() for key in keys})

    def review_cases(self) -> None:
        cases = self.ledger.take_open_cases()
        case_ids = eventually(lambda: self.find_cases(cases))
        resolved = []
        mistaken: set[str] = set()

        for payments in cases:
            case_id = case_ids[payments[0].decision_id]
            if self.report.month.cases % CASES_PER_MISTAKE == 0:
                case_id = self.resolve_wrongly_and_reopen(case_id, payments)
                mistaken.update(payment.request_id for payment in payments)

            path = f"/v1/cases/{case_id}"
            reason = "fraud" if payments[-1].reviewer_rejects else "legitimate"
            review: Json = {"reason": reason}

            account = payments[0].account
            if reason == "fraud" and account and account not in self.ledger.listing_cases:
                review["list"] = {"name": "fraud_accounts", "for": LISTED_FOR}
                self.ledger.listing_cases[account] = case_id

            node = self.any_node()
            node.post(f"{path}:take", {})
            case = node.post(f"{path}:resolve", review)
            self.report.month.cases += 1

            for payment in payments:
                payment.resolution = reason
                resolved.append((payment, from_text(case["reviews"][-1]["at"])))

        for payment, at in resolved:
            self.wait_for_outcome(payment, "verdict:resolution", 2 if payment.request_id in mistaken else 1)
            if payment.resolution == "fraud":
                self.note_fraud(payment, at)

    def resolve_wrongly_and_reopen(self, case_id: int, payments: list[Payment]) -> int:
        """Returns the new case. The ledger has no trace of the mistake, so no window or report may keep one."""
        path = f"/v1/cases/{case_id}"
        node = self.any_node()
        node.post(f"{path}:take", {})
        node.post(f"{path}:resolve", {"reason": "fraud"})
        for payment in payments:
            self.wait_for_outcome(payment, "verdict:resolution")

        reopened = self.any_node().post(f"{path}:reopen", {"reason": "the wrong key"})
        for payment in payments:
            self.wait_for_outcome(payment, "verdict:reopening")

        self.note_change([payment.input["card_id"] for payment in payments])
        self.report.events["cases that were reopened"] += 1
        return int(reopened["case"]["id"])

    def find_cases(self, cases: list[list[Payment]]) -> dict[str, int]:
        """Compares the open cases with the ledger's, and returns the case of each decision."""
        found = list(self.any_node().read_pages("/v1/cases", "cases", queue="payments"))

        expect(
            "the decisions of the open cases",
            sorted(sorted(case["decisions"]) for case in found),
            sorted(sorted(payment.decision_id for payment in payments) for payments in cases),
        )
        return {decision: case["id"] for case in found for decision in case["decisions"]}

    def report_chargebacks(self) -> None:
        now = self.clock.now()

        for payment in self.ledger.take_due_chargebacks(now):
            assert payment.chargeback_at
            outcome = {
                "id": f"chargeback-{payment.request_id}",
                "flow": "payment",
                "request_id": payment.request_id,
                "metric": "chargeback",
                "value": float(payment.amount),
                "at": to_text(payment.chargeback_at),
            }
            response = self.any_node().post("/v1/outcomes?partial=true", {"outcomes": [outcome]})

            may_have_expired = self.clock.now() > payment.sent_at + RETENTION
            if may_have_expired and response.get("refused"):
                self.report.events["chargebacks that came after their record had expired"] += 1
                continue

            expect(f"the refusals of {outcome['id']}", response.get("refused", []), [])
            if not may_have_expired:
                self.wait_for_outcome(payment, "chargeback")

            payment.has_chargeback = True
            self.note_fraud(payment, payment.chargeback_at)
            self.report.month.chargebacks += 1

    def wait_for_outcome(self, payment: Payment, metric: str, expected: int = 1) -> None:
        def check() -> None:
            observed = self.any_node().get(f"/v1/decisions/{payment.decision_id}")["observed"]
            count = sum(outcome["metric"] == metric for outcome in observed)
            expect(f"the outcomes {metric} of {payment.request_id}", count, expected)

        eventually(check)

    def note_fraud(self, payment: Payment, at: int) -> None:
        self.ledger.card_frauds.add(payment.input["card_id"], at)
        self.note_change([payment.input["card_id"]])
        self.suspect_devices.add(payment.input["device_id"])
