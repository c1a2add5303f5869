"""Traffic for every ready node, and the ledger of what the nodes acknowledged."""

import contextlib
import itertools
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass

from deploy_checks.common import Failure, Json, require, wait

from .cluster import Node

# All payments of the traffic have this card, so every count depends on every node.
CARD = "shared"
PAUSE_S = 0.15
# The default of `windows.partial_after_ms`. A count without a mark lacks no older payment.
UNMARKED_LAG_S = 2.0


@dataclass(frozen=True)
class Flow:
    """A flow whose decisions show the count of their card."""

    name: str
    record: str = "async"
    is_exact: bool = False
    is_in_valkey: bool = False
    # The old program runs a rule behind a disabled flag, and the migration must keep it running.
    has_disabled_flag: bool = False

    def objects(self) -> list[tuple[str, str, Json]]:
        fields = {"card": {"type": "string", "need": "required"}, "holder": {"type": "string", "sensitive": True}}
        flow = {"flow": self.name, "unit": "card", "fields": fields, "rules": [self.name], "record": self.record}
        if self.is_in_valkey:
            flow |= {"window_store": "valkey", "on_failure": {"windows": "review"}}

        exact = ", exact" if self.is_exact else ""
        rule = {"id": "seen", "when": f'window_count("24h", card{exact}) >= 0', "then": {"points": 1, "reason": "SEEN"}}
        rules = {"rule_set": self.name, "flow": self.name, "rules": [rule]}
        objects: list[tuple[str, str, Json]] = [("flow", self.name, flow), ("rule_set", self.name, rules)]
        if self.has_disabled_flag:
            rule["flag"] = self.name
            objects.append(("flag", self.name, {"state": "DISABLED", "variants": {"on": True}, "defaultVariant": "on"}))
        return objects

    @property
    def path(self) -> str:
        return f"/v1/decisions/{self.name}"


PLAIN = Flow("plain", has_disabled_flag=True)
DURABLE = Flow("durable", record="durable")
EXACT = Flow("exact", is_exact=True)
VALKEY = Flow("valkey", is_in_valkey=True)


@dataclass(frozen=True)
class Payment:
    """An acknowledged decision."""

    node: Node
    flow: Flow
    request: Json
    decision: Json
    sent_at: float
    acknowledged_at: float

    @property
    def path(self) -> str:
        return f"/v1/decisions/{self.decision['decision_id']}"


def pay(node: Node, flow: Flow, card: str) -> Payment:
    request = {"request_id": str(uuid.uuid4()), "input": {"card": card, "holder": "Ann Example"}}
    sent_at = time.monotonic()
    decision = node.post(flow.path, request)
    return Payment(node, flow, request, decision, sent_at, time.monotonic())


def peek(node: Node, flow: Flow, card: str) -> Json:
    """Makes a test decision, which adds nothing to the count."""
    return node.post(flow.path, {"test": True, "input": {"card": card}})


def read_count(decision: Json) -> int:
    [count] = decision["reasons"][0]["evidence"]["values"].values()
    return int(count)


class Ledger:
    def __init__(self, nodes: list[Node], flows: list[Flow]) -> None:
        self.nodes = nodes
        self.flows = flows
        self.payments: list[Payment] = []
        self.clients: list[Future[None]] = []

    @contextlib.contextmanager
    def traffic(self) -> Iterator[None]:
        """Sends each payment once, with no retry. Any error of a ready node fails the check."""
        done = threading.Event()
        with ThreadPoolExecutor(len(self.nodes)) as pool:
            self.clients = [pool.submit(self.run_client, node, done) for node in self.nodes]
            try:
                yield
            finally:
                done.set()

        for client in self.clients:
            client.result()

    def run_client(self, node: Node, done: threading.Event) -> None:
        flows = itertools.cycle(self.flows)
        while not done.wait(PAUSE_S):
            with node.request_lock:
                if node.is_serving:
                    node.get("/readyz")
                    self.payments.append(pay(node, next(flows), CARD))

    def wait_for_payments(self) -> None:
        """Waits until every ready node has decided one more payment of each flow."""
        start = len(self.payments)
        wanted = {(node, flow) for node in self.nodes if node.is_serving for flow in self.flows}

        def has_ended() -> bool:
            seen = {(payment.node, payment.flow) for payment in self.payments[start:]}
            return wanted <= seen or any(client.done() for client in self.clients)

        wait("every ready node decides", has_ended)
        for client in self.clients:
            if client.done():
                client.result()

    def check_marks(self) -> None:
        """Compares each count that has no mark with the payments before it."""
        for payment in self.payments:
            # A missing replica excuses no count.
            if set(payment.decision["degraded"]) - {"not_replicated"}:
                continue

            others = [other for other in self.payments if other.flow == payment.flow and other is not payment]
            lag_s = 0 if payment.flow.is_exact else UNMARKED_LAG_S
            lowest = sum(other.acknowledged_at < payment.sent_at - lag_s for other in others)
            highest = sum(other.sent_at < payment.acknowledged_at for other in others)
            count = read_count(payment.decision)
            if not lowest <= count <= highest:
                what = f"{payment.node.name} counted {count} with no mark, and not {lowest} to {highest}"
                raise Failure(f"{what}: {payment.decision}")

    def check_counts(self, node: Node) -> None:
        """Waits until a node has no mark, and counts each payment once."""
        for flow in self.flows:
            self.wait_for_count(node, flow)

    def wait_for_count(self, node: Node, flow: Flow) -> None:
        expected = sum(payment.flow == flow for payment in self.payments)

        def look() -> bool:
            decision = peek(node, flow, CARD)
            require(not decision["degraded"] and not decision.get("stale"), f"a mark stays: {decision}")
            require(read_count(decision) == expected, f"the count is {read_count(decision)}")
            return True

        wait(f"{node.name} counts {expected} payments of {flow.name} with no mark", look)


def check_records(nodes: list[Node], payments: list[Payment]) -> None:
    """Replays each decision, at the nodes in turn."""
    for node, payment in zip(itertools.cycle(nodes), payments):
        replayed = node.post(f"{payment.path}:replay", {})
        require(replayed["equal"], f"a decision of {payment.node.name} replays at {node.name}: {replayed}")
