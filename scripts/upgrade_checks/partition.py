"""The promises that hold while the members have two protocols, and their end."""

from dataclasses import dataclass, field

from deploy_checks.common import Json, require, run, wait
from valkey_failover.processes import KEY

from .cluster import Node
from .ledger import CARD, DURABLE, PLAIN, Payment, pay, peek, read_count

ALERT = "protocol_differs"
FLAG = {"state": "ENABLED", "variants": {"on": True}, "defaultVariant": "on"}


def outcome_request(name: str, reference: dict[str, str]) -> Json:
    return {"outcomes": [{"id": name, "metric": "note", "value": 1} | reference]}


def require_unavailable(node: Node, method: str, path: str, body: Json = None) -> None:
    refusal = node.expect(503, method, path, body)
    require(refusal["code"] == "VD0609", f"{node.name}: {path} has another code: {refusal}")


def wait_observed(node: Node, payment: Payment) -> None:
    wait(f"{node.name} has an outcome once", lambda: len(node.get(payment.path)["observed"]) == 1)


def wait_erased(node: Node, payment: Payment) -> None:
    wait(f"{node.name} has erased a card", lambda: node.expect(410, "POST", f"{payment.path}:replay", {}))


def fires_alert(node: Node) -> bool:
    return any(alert["name"] == ALERT for alert in node.get("/v1/alerts")["alerts"])


def explains_protocols(node: Node) -> bool:
    key_file = node.folder / "api-key"
    key_file.write_text(KEY)
    return "this node has protocol" in run(
        node.program, "status", "--url", f"http://127.0.0.1:{node.port}", "--key", key_file
    )


def check_marked(node: Node) -> None:
    wait(f"{node.name} marks its counts", lambda: peek(node, PLAIN, CARD)["windows"]["partial"])


def check_minority(node: Node) -> None:
    wait(f"{node.name} says `stale`", lambda: peek(node, PLAIN, CARD).get("stale"))


def check_explained(node: Node) -> None:
    wait(f"the status of {node.name} names the protocols", lambda: explains_protocols(node))
    wait(f"{ALERT} fires at {node.name}", lambda: fires_alert(node))


def check_ended(node: Node) -> None:
    wait(f"the status of {node.name} names no protocols", lambda: not explains_protocols(node))
    wait(f"{ALERT} ends at {node.name}", lambda: not fires_alert(node))


@dataclass
class Crossing:
    """Requests at one node that need the records of a node on the other side."""

    asked: Node
    owner: Node
    retried: Payment = field(init=False)
    reported: Payment = field(init=False)
    erased: Payment = field(init=False)
    # Made during the partition, so the asked node does not know its request id.
    unknown: Payment = field(init=False)
    is_erasure_accepted: bool = False

    def __post_init__(self) -> None:
        """Makes the decisions, while both nodes have the old program."""
        self.retried = pay(self.owner, DURABLE, f"retried-{self.owner.name}")
        self.reported = pay(self.owner, PLAIN, f"reported-{self.owner.name}")
        self.erased = pay(self.owner, PLAIN, f"erased-{self.owner.name}")
        wait("the request id arrives", lambda: self.knows(self.retried))

    def knows(self, payment: Payment) -> bool:
        return read_count(peek(self.asked, payment.flow, payment.request["input"]["card"])) == 1

    @property
    def unit_path(self) -> str:
        return f"/v1/units/{self.erased.request['input']['card']}"

    @property
    def outcome_by_request(self) -> Json:
        return outcome_request("by-request", {"request_id": self.unknown.request["request_id"]})

    def check_during(self, has_leader: bool) -> None:
        require_unavailable(self.asked, "POST", DURABLE.path, self.retried.request)

        self.unknown = pay(self.owner, PLAIN, f"unknown-{self.owner.name}")
        require_unavailable(self.asked, "POST", "/v1/outcomes", self.outcome_by_request)

        # A decision's id names its node, so this outcome waits in the outbox.
        reference = {"decision_id": self.reported.decision["decision_id"]}
        self.asked.post("/v1/outcomes", outcome_request("by-decision", reference))

        if has_leader:
            self.asked.expect(202, "DELETE", self.unit_path)
            self.is_erasure_accepted = True
        else:
            require_unavailable(self.asked, "DELETE", self.unit_path)

    def check_afterwards(self) -> None:
        again = wait("the retry succeeds", lambda: self.asked.post(DURABLE.path, self.retried.request))
        require(again["decision_id"] == self.retried.decision["decision_id"], f"the retry is decided again: {again}")

        wait("the outcome is accepted", lambda: self.asked.post("/v1/outcomes", self.outcome_by_request))
        wait_observed(self.owner, self.unknown)
        wait_observed(self.owner, self.reported)

        if not self.is_erasure_accepted:
            wait("the erasure succeeds", lambda: self.asked.expect(200, "DELETE", self.unit_path))
        wait_erased(self.owner, self.erased)
