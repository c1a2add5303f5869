"""The planned work of the firm's operators."""

import re
import secrets
import shutil
import time
import uuid
from collections import Counter

from . import checks
from .cluster import Node
from .common import DAY, Json, Mismatch, eventually, expect, expect_refusal, to_text
from .firm import PROBE, Firm
from .ledger import Window
from .quiet import check_quiet, check_unmarked

# Longer than the silence after which a crashed member marks decisions.
AWAY_SECONDS = 3
NEW_WINDOW_DAYS = 28
PROBED_CARDS = 20


def change(firm: Firm, kind: str, name: str, operation: str, body: Json, **more: Json) -> None:
    changes = [{"kind": kind, "name": name, "op": operation, "body": body}]
    request = {"request_id": uuid.uuid4().hex, "why": "the risk desk", "changes": changes}
    firm.any_node().post("/v1/changes", request | more)
    firm.cluster.wait_for_change()


def stop_safely(node: Node) -> None:
    eventually(lambda: node.admin("safe-to-stop", node.peer_address))
    node.stop()


def restart_nodes(firm: Firm) -> None:
    nodes = firm.cluster.nodes
    slow_node = firm.balancer.choice(nodes)

    for node in nodes:
        stop_safely(node)
        if node is slow_node:
            time.sleep(AWAY_SECONDS)
            check_unmarked([other for other in nodes if other is not node])

        node.start()
        node.wait_ready()

    check_quiet(nodes)


def rotate_secret(firm: Firm) -> None:
    """Restarts the nodes with a new operator's secret, and ends the old key as `doctor` says."""
    cluster = firm.cluster
    node = firm.any_node()
    shutil.copy(node.folder / "data/operator.key", node.folder / "old.key")

    secret = secrets.token_hex(32)
    for member in cluster.nodes:
        settings = member.folder / "node.toml"
        settings.write_text(settings.read_text().replace(cluster.operator_secret, secret))
    cluster.operator_secret = secret
    restart_nodes(firm)

    def read_remedy() -> list[str]:
        printed = node.attempt("doctor").stdout
        command = re.search(r"verdict (admin keys revoke [\w-]+)", printed)
        if not command:
            raise Mismatch(f"doctor does not name the old secret's key: {printed}")
        return command[1].split()

    node.run(*eventually(read_remedy))
    cluster.wait_for_change()

    with_old_key = ["admin", f"--node=127.0.0.1:{node.port + 2}", "--key=old.key", "status"]
    expect_refusal("the old secret's key", lambda: node.run(*with_old_key), "key")
    eventually(lambda: [member.admin("status") for member in cluster.nodes])


def replace_volume(firm: Firm) -> None:
    node = firm.random.choice(firm.cluster.nodes)
    stop_safely(node)
    shutil.rmtree(node.folder / "data")

    node.start()
    node.wait_ready()
    checks.check_counts(node, firm.ledger)
    check_quiet(firm.cluster.nodes)


def try_window(firm: Firm) -> None:
    """A new window has the payments of the replaced volume too, and no mark despite the erasure."""
    flow = firm.any_node().get("/v1/objects/flow/payment")["body"]
    trial = {"of": "count", "over": f"{NEW_WINDOW_DAYS}d", "key": "card_id"}
    change(firm, "flow", "payment", "put", {**flow, "windows": {**flow["windows"], "trial": trial}})

    # A response has a mark only for a window that a rule reads.
    baseline = firm.any_node().get("/v1/objects/rule_set/baseline")["body"]
    reader = {"id": "trial", "when": "windows.trial > 1000", "then": {"outcome": "review"}}
    change(firm, "rule_set", "baseline", "put", {**baseline, "rules": [*baseline["rules"], reader]})

    now = firm.clock.now()
    window = Window(NEW_WINDOW_DAYS * DAY)
    for payment in firm.ledger.payments_since(now - (NEW_WINDOW_DAYS + 1) * DAY):
        if not payment.is_erased:
            window.add(payment.input["card_id"], payment.at)
    busiest = sorted(window.events, key=lambda card: len(window.events[card]))[-PROBED_CARDS:]

    check_quiet(firm.cluster.nodes)
    for card in busiest:
        node = firm.any_node()
        node.post("/v1/decisions/payment", {"input": {**PROBE, "card_id": card}, "as_of": to_text(now), "test": True})
        [record] = node.get("/v1/records", scope="node", flow="payment", test="true", limit=1)["records"]
        expect(f"the new window of {card} at {node.name}", record["windows"]["trial"], window.read(card, now))

    change(firm, "rule_set", "baseline", "put", baseline)
    change(firm, "flow", "payment", "put", flow)


def choose_account(firm: Firm) -> tuple[str, int]:
    """Returns the most active account of the last week that awaits no chargeback, with its number of payments."""
    waiting = {payment.account for payment in firm.ledger.awaiting_chargeback}
    recent = [payment for payment in firm.ledger.payments_since(firm.clock.now() - 7 * DAY) if not payment.is_erased]
    activity = Counter(payment.account for payment in recent if payment.account and payment.account not in waiting)
    return activity.most_common(1)[0]


def erase_account(firm: Firm) -> None:
    account, count = choose_account(firm)

    found = firm.any_node().get("/v1/decisions", scope="cluster", unit=account, limit=count)
    expect(f"the recent decisions of {account} before its erasure", len(found["decisions"]), count)

    firm.any_node().request("DELETE", f"/v1/units/{account}")
    for payment in firm.ledger.payments_since(0):
        payment.is_erased |= payment.account == account

    for node in firm.cluster.nodes:
        checks.check_erased(node, firm.ledger)
