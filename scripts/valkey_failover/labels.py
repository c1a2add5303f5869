"""Labels and erasures in Valkey, while the node of a decision is away."""

import signal
import uuid
from contextlib import ExitStack
from pathlib import Path

from deploy_checks.common import Json, require, wait

from .processes import Node, Server


def put_label_flow(node: Node, over: str = "30d", key: Json = "card", has_rule: bool = False) -> None:
    label = {"label": "fraud", "outcomes": [{"outcome": "chargeback", "means": "positive"}], "mature_after": "9d"}
    flow = {
        "flow": "pay",
        "label": "fraud",
        "unit": "card",
        "record": "durable",
        "fields": {"card": {"type": "string"}, "shop": {"type": "string"}},
        "windows": {"frauds": {"of": "count", "over": over, "key": key, "where": 'label == "positive"'}},
        "window_store": "valkey",
    }
    changes = [
        {"kind": "label", "name": "fraud", "op": "put", "body": label},
        {"kind": "flow", "name": "pay", "op": "put", "body": flow},
    ]
    if has_rule:
        # A response has the marks of those windows only that a rule or a model reads.
        flow["rules"] = ["pay"]
        rule = {"id": "many", "when": "windows.frauds >= 1000", "then": {"outcome": "decline"}}
        rules = {"rule_set": "pay", "flow": "pay", "rules": [rule]}
        changes.append({"kind": "rule_set", "name": "pay", "op": "put", "body": rules})

    change = {"request_id": str(uuid.uuid4()), "why": "a check", "changes": changes}
    wait("the flow is applied", lambda: node.call("/v1/changes", change))


def start_members(stack: ExitStack, program: Path, server: Server) -> list[Node]:
    nodes = [Node(stack, program, [server.url])]
    for _ in range(2):
        token = nodes[0].call("/v1/admin/tokens", {})["token"]
        nodes.append(Node(stack, program, [server.url], {"cluster.join": token}))
    return nodes


def pay_with_replica(node: Node, card: str) -> Json:
    """Returns the decision, or None if the node has responded without its replica."""
    [payment] = node.pay("pay", [card])
    return None if "not_replicated" in payment["degraded"] else payment


def charge_back(node: Node, payment: Json) -> None:
    decision = payment["decision_id"]
    outcome = {"id": decision, "decision_id": decision, "metric": "chargeback", "value": True}
    node.call("/v1/outcomes", {"outcomes": [outcome]})


def miss_erasure(server: Server, away: Node, others: list[Node]) -> None:
    """Erases the card 'erased' without one node. Afterwards only that node runs."""
    away.kill()
    wait("the erasure is accepted", lambda: others[0].fetch("/v1/units/erased", method="DELETE"))
    wait("Valkey has the erasure", lambda: "vd{" in server.ask("scan 0 count 9999 type zset"))

    for node in others:
        node.kill()
    away.start()


def check_pending_label(stack: ExitStack, program: Path) -> None:
    """A chargeback that waits for a stopped or killed node marks its window on every node until it counts."""
    first, second, away = start_members(stack, program, Server(stack))
    put_label_flow(first)

    def check_absence(card: str, ending: signal.Signals) -> None:
        for node in (away, second, first):
            node.expect("pay", card, 0)
        # Without a replica of its decision, a chargeback gets 503.
        payment = wait("a replica has the payment", lambda: pay_with_replica(away, card))

        away.signal(ending)
        wait("the node has ended", lambda: away.child and away.child.poll() is not None)

        outcome = {"id": card, "decision_id": payment["decision_id"], "metric": "chargeback", "value": True}
        [receipt] = first.call("/v1/outcomes", {"outcomes": [outcome]})["outcomes"]
        require(receipt["state"] == "pending", f"the chargeback does not wait: {receipt}")
        require("windows_partial" in first.peek("pay", card)[1], "the node with the chargeback has no mark")
        wait("another node has the mark", lambda: "windows_partial" in second.peek("pay", card)[1])

        away.start()
        for node in (away, second, first):
            node.expect("pay", card, 1)

    check_absence("stopped", signal.SIGTERM)
    check_absence("killed", signal.SIGKILL)


def check_erased_label(stack: ExitStack, program: Path) -> None:
    """A member that an erasure has not reached adds no erased chargeback, and marks a card that has paid since."""
    server = Server(stack)
    first, second, away = start_members(stack, program, server)
    put_label_flow(first)
    away.expect("pay", "erased", 0)
    payments = away.pay("pay", ["erased", "kept"])
    wait("the records are stored", lambda: away.call(f"/v1/decisions/{payments[-1]['decision_id']}"))

    miss_erasure(server, away, [first, second])
    payments += away.pay("pay", ["erased"])
    for payment in payments:
        charge_back(away, payment)

    # Only the chargeback of the card's new payment counts.
    for card in ("kept", "erased"):
        count, _ = away.peek("pay", card)
        require(count == 1, f"the card '{card}' has {count} chargebacks, not 1")

    # The erasure arrives, and also takes the record of the new payment.
    first.start()
    second.start()
    wait("the erasure arrives", lambda: not away.call("/v1/units/erased")["decisions"])
    for _ in ("before a refill", "after it"):
        first.expect("pay", "kept", 1)
        wait("the card has its count and a mark", lambda: first.peek("pay", "erased") == (1, ["windows_partial"]))
        server.ask("flushall")


def check_erased_pair(stack: ExitStack, program: Path) -> None:
    """A chargeback whose payment a late erasure has taken marks the card's pairs, also after the first mark's end."""
    server = Server(stack)
    first, second, away = start_members(stack, program, server)
    put_label_flow(first, "20s", ["card", "shop"])
    for node in (first, away):
        node.fields["shop"] = "kiosk"
    away.expect("pay", "erased", 0)

    miss_erasure(server, away, [first, second])
    [payment] = away.pay("pay", ["erased"])
    first.start()
    second.start()
    wait("the erasure arrives", lambda: not away.call("/v1/units/erased")["decisions"])
    away.expect("pay", "erased", 0)
    first.expect("pay", "erased", 0)

    charge_back(away, payment)
    expected = [(0, ["windows_partial"]), (0, [])]
    wait("only that card has a mark", lambda: [first.peek("pay", card) for card in ("erased", "kept")] == expected)


def check_erased_replica(stack: ExitStack, program: Path) -> None:
    """An erasure takes the counts that a new window has from the replica of an absent member."""
    first, _, away = start_members(stack, program, Server(stack))
    first.put_flow("pay", "1d")
    away.expect("pay", "erased", 0)
    away.pay("pay", ["erased", "kept"])
    away.signal(signal.SIGTERM)
    wait("the node has ended", lambda: away.child and away.child.poll() is not None)

    first.change_flow("pay", "30d")
    wait("the replica is counted", lambda: first.peek("pay", "erased") == (1, ["windows_partial"]))

    wait("the erasure is accepted", lambda: first.fetch("/v1/units/erased", method="DELETE"))
    require(first.peek("pay", "erased")[0] == 0, "the erased card keeps its count")
    wait("the other card keeps its count", lambda: first.peek("pay", "kept")[0] == 1)


def check_erased_before_unit(stack: ExitStack, program: Path) -> None:
    """Payments from before the flow had a unit stay erased when the flow leaves Valkey."""
    node = Node(stack, program, [Server(stack).url])

    def put_flow(**settings: str) -> None:
        windows = {"payments": {"of": "count", "over": "30d", "key": "card"}}
        flow = {"flow": "pay", "fields": {"card": {"type": "string"}}, "windows": windows} | settings
        changes = [{"kind": "flow", "name": "pay", "op": "put", "body": flow}]
        change = {"request_id": "-".join(settings), "why": "a check", "changes": changes}
        wait("the flow is applied", lambda: node.call("/v1/changes", change))

    put_flow(window_store="valkey")
    node.expect("pay", "erased", 0)
    payment, _ = node.pay("pay", ["erased", "kept"])

    put_flow(window_store="valkey", unit="card")
    node.expect("pay", "erased", 1)
    node.fetch("/v1/units/erased", method="DELETE")
    wait("the count is erased", lambda: node.peek("pay", "erased")[0] == 0)

    put_flow(unit="card")
    node.expect("pay", "kept", 1)
    node.expect("pay", "erased", 0)
    decisions = node.call("/v1/decisions?flow=pay&input=true")["decisions"]
    erased = [decision["decision_id"] for decision in decisions if decision.get("erased")]
    require(erased == [payment["decision_id"]], f"these decisions are erased: {erased}")
