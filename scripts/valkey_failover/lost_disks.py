"""Resends of requests whose node has lost its disk, beside a Valkey that may have their counts."""

import secrets
from contextlib import ExitStack
from pathlib import Path

from deploy_checks.common import require, wait

from .labels import charge_back, put_label_flow
from .processes import Node, Server
from .restores import accept_losses, command, list_open_losses

# More than a key can recognise.
LOST_COUNT = 60
LOST_PAYMENTS = [{"request_id": f"pay-{number}", "input": {"card": "card"}} for number in range(LOST_COUNT)]
LISTINGS = 'verdict_duty_runs_total{duty="records"'


def start_without_replica(stack: ExitStack, program: Path, server: Server) -> tuple[Node, Node]:
    """Returns a voter, and a second member whose records have no replica."""
    voter = Node(stack, program, [server.url])
    token = voter.call("/v1/admin/tokens", {"voter": False})["token"]
    return voter, Node(stack, program, [server.url], {"cluster.join": token, "journal.copy": False})


def lose_member(survivor: Node, lost: Node) -> None:
    """The restart keeps the survivor from taking its last batch for the member's last one."""
    # The leader can name the loss of a journal only after it has listed that journal.
    listed = survivor.metric(LISTINGS)
    wait("the leader lists the journals", lambda: survivor.metric(LISTINGS) >= listed + 2)

    lost.kill()
    survivor.start()
    command(survivor, "admin", "members", "remove", "2")
    accept_losses(survivor)


def start_with_lost_records(stack: ExitStack, program: Path, server: Server) -> Node:
    """Returns a node whose Valkey has counted the `LOST_PAYMENTS` of a removed member."""
    survivor, lost = start_without_replica(stack, program, server)
    survivor.put_flow("pay", "30d")
    lost.expect("pay", "card", 0)

    for payment in LOST_PAYMENTS:
        lost.call("/v1/decisions/pay", payment)
    survivor.expect("pay", "card", LOST_COUNT)

    lose_member(survivor, lost)
    require(accept_until_complete(survivor) == 0, "the lost payments still count")
    return survivor


def resend_lost_payments(node: Node) -> None:
    for payment in LOST_PAYMENTS:
        degraded = node.call("/v1/decisions/pay", payment)["degraded"]
        require(degraded == [], f"a resend is marked {degraded}")
    node.expect("pay", "card", LOST_COUNT)


def accept_until_complete(node: Node) -> int:
    """Returns the card's count once it has no mark."""

    def accept_and_peek() -> bool:
        if list_open_losses(node):
            accept_losses(node)
        return not node.peek("pay", "card")[1]

    wait("the marks end", accept_and_peek)
    return int(node.peek("pay", "card")[0])


def check_resend_after_loss(stack: ExitStack, program: Path) -> None:
    """Payments whose first records are lost count once after their resend, a restart and a refill."""
    server = Server(stack)
    survivor = start_with_lost_records(stack, program, server)
    resend_lost_payments(survivor)

    survivor.start()
    survivor.expect("pay", "card", LOST_COUNT)

    server.ask("flushall")
    survivor.expect("pay", "card", LOST_COUNT)


def check_resend_after_backfill(stack: ExitStack, program: Path) -> None:
    """The same for a window that began after the loss, and for the earlier window when it returns."""
    server = Server(stack)
    survivor = start_with_lost_records(stack, program, server)
    survivor.put_flow("pay", "31d")
    resend_lost_payments(survivor)

    for length in ("30d", "32d", "31d"):
        survivor.put_flow("pay", length)
        survivor.expect("pay", "card", LOST_COUNT)

    server.ask("flushall")
    for length in ("31d", "30d"):
        survivor.put_flow("pay", length)
        survivor.expect("pay", "card", LOST_COUNT)


def check_resent_label_after_loss(stack: ExitStack, program: Path) -> None:
    """Chargebacks that a lost node counted count once after their resend, and after a refill."""
    server = Server(stack)
    survivor, lost = start_without_replica(stack, program, server)
    put_label_flow(survivor, has_rule=True)
    lost.expect("pay", "card", 0)

    for payment in LOST_PAYMENTS:
        charge_back(lost, lost.call("/v1/decisions/pay", payment))
    wait("the chargebacks count", lambda: survivor.peek("pay", "card") == (LOST_COUNT, []))

    lose_member(survivor, lost)
    require(accept_until_complete(survivor) == 0, "the lost chargebacks still count")

    for payment in LOST_PAYMENTS:
        charge_back(survivor, survivor.call("/v1/decisions/pay", payment))
    wait("the resends count", lambda: survivor.peek("pay", "card") == (LOST_COUNT, []))

    server.ask("flushall")
    survivor.expect("pay", "card", LOST_COUNT)


def check_frozen_buckets(stack: ExitStack, program: Path) -> None:
    """A new generation keeps the counts of expired records, and an erasure reaches them."""
    server = Server(stack)
    retention = {"journal.segment_bytes": 1 << 20, "journal.retention_bytes": 4 << 20}
    survivor = Node(stack, program, [server.url], retention)
    survivor.put_flow("pay", "30d")
    first = survivor.pay("pay", ["card", "card", "erased"])[0]

    def fill() -> bool:
        for _ in range(10):
            survivor.fields = {"shop": secrets.token_urlsafe(2_500)}
            survivor.pay("pay", [secrets.token_hex(8) for _ in range(20)])
        return first["decision_id"] not in survivor.fetch("/v1/units/card")

    wait("the first payments expire", fill)
    survivor.fields = {}

    token = survivor.call("/v1/admin/tokens", {"voter": False})["token"]
    lost = Node(stack, program, [server.url], {"cluster.join": token, "journal.copy": False})
    lost.expect("pay", "card", 2)
    lost.pay("pay", ["another"])
    survivor.expect("pay", "another", 1)

    lose_member(survivor, lost)
    require(accept_until_complete(survivor) == 2, "the expired payments are lost, or count twice")
    require(server.ask("keys vd{00}g*").strip(), "no generation has begun")

    survivor.pay("pay", ["card"])
    survivor.expect("pay", "card", 3)
    survivor.fetch("/v1/units/erased", method="DELETE")
    wait("the erased card has no count", lambda: survivor.peek("pay", "erased") == (0, []))
