"""Resends of requests whose node has lost its disk, beside a Valkey that may have their counts."""

import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from deploy_checks.common import require, wait

from .labels import charge_back, put_label_flow
from .processes import Node, Server
from .restores import accept_losses, attempt_command, command, list_open_losses, pay_with_id

# A key keeps this many request ids.
LOST_COUNT = 16
LOST_PAYMENTS = [{"request_id": f"pay-{number}", "input": {"card": "card"}} for number in range(LOST_COUNT)]


def start_without_replica(stack: ExitStack, program: Path, server: Server) -> tuple[Node, Node]:
    """Returns a voter, and a second member whose records have no replica."""
    voter = Node(stack, program, [server.url])
    token = voter.call("/v1/admin/tokens", {"voter": False})["token"]
    return voter, Node(stack, program, [server.url], {"cluster.join": token, "journal.copy": False})


def start_with_lost_records(stack: ExitStack, program: Path, server: Server) -> Node:
    """Returns a node whose Valkey counts the `LOST_PAYMENTS` of a removed member, although their records are lost."""
    survivor, lost = start_without_replica(stack, program, server)
    survivor.put_flow("pay", "30d")
    lost.expect("pay", "card", 0)

    for payment in LOST_PAYMENTS:
        lost.call("/v1/decisions/pay", payment)
    survivor.expect("pay", "card", LOST_COUNT)

    lost.stop()
    command(survivor, "admin", "members", "remove", "2")
    accept_losses(survivor)
    return survivor


def resend_lost_payments(node: Node) -> None:
    for payment in LOST_PAYMENTS:
        degraded = node.call("/v1/decisions/pay", payment)["degraded"]
        require("decided_again" in degraded, f"a resend is marked {degraded}")


def accept_until_complete(node: Node) -> int:
    """Returns the card's count once it has no mark."""

    def accept_and_peek() -> bool:
        if list_open_losses(node):
            accept_losses(node)
        return not node.peek("pay", "card")[1]

    wait("the marks end", accept_and_peek)
    return int(node.peek("pay", "card")[0])


def check_refill_after_lost_records(stack: ExitStack, program: Path) -> None:
    """A refill counts the resent payments whose first records are lost, and nothing else counts them again."""
    server = Server(stack)
    survivor = start_with_lost_records(stack, program, server)
    resend_lost_payments(survivor)

    def refill_and_peek() -> bool:
        server.ask("flushall")
        return accept_until_complete(survivor) == LOST_COUNT

    wait("a refill counts each payment", refill_and_peek)
    survivor.start()
    survivor.pay("pay", ["card"])
    survivor.expect("pay", "card", LOST_COUNT + 1)


def check_resend_after_refill(stack: ExitStack, program: Path) -> None:
    """Payments whose first records are lost count once, if they are resent after a refill that lacked them."""
    server = Server(stack)
    survivor = start_with_lost_records(stack, program, server)
    survivor.pay("pay", ["card"])
    accept_until_complete(survivor)

    for count_before in (1, LOST_COUNT + 1):
        server.ask("flushall")
        survivor.expect("pay", "card", count_before)

        resend_lost_payments(survivor)
        wait("the resends count", lambda: survivor.peek("pay", "card") == (LOST_COUNT + 1, []))


def check_resend_after_backfill(stack: ExitStack, program: Path) -> None:
    """The same for a window that began after the loss, and for the earlier window when it returns."""
    server = Server(stack)
    survivor = start_with_lost_records(stack, program, server)
    survivor.put_flow("pay", "31d")
    wait("the backfill ends", lambda: accept_until_complete(survivor) == 0)

    resend_lost_payments(survivor)
    wait("the resends count", lambda: survivor.peek("pay", "card") == (LOST_COUNT, []))

    for length in ("30d", "32d", "31d"):
        survivor.put_flow("pay", length)
        survivor.expect("pay", "card", LOST_COUNT)

    server.ask("flushall")
    for length in ("31d", "30d"):
        survivor.put_flow("pay", length)
        survivor.expect("pay", "card", LOST_COUNT)


def check_resend_of_unsent(stack: ExitStack, program: Path) -> None:
    """Resends count if their lost node had announced their ids, but had sent only some to Valkey."""
    server = Server(stack)
    survivor, lost = start_without_replica(stack, program, server)
    survivor.put_flow("pay", "30d")
    lost.expect("pay", "card", 0)

    for payment in LOST_PAYMENTS[:5]:
        lost.call("/v1/decisions/pay", payment)

    # A clean shutdown sends all ids to the members, and all events to a Valkey that takes them.
    lost.stop()
    lost.start()
    server.ask("config set maxmemory 1")
    for payment in LOST_PAYMENTS[5:]:
        lost.call("/v1/decisions/pay", payment)
    lost.stop()
    server.ask("config set maxmemory 0")

    command(survivor, "admin", "members", "remove", "2")
    wait("the reservations expire", lambda: accept_until_complete(survivor) == 5)

    resend_lost_payments(survivor)
    wait("the resends count", lambda: survivor.peek("pay", "card") == (LOST_COUNT, []))

    server.ask("flushall")
    survivor.expect("pay", "card", LOST_COUNT)


def pay_until_forgotten(node: Node) -> int:
    """Makes the key of 'card' forget the ids of its earlier requests. Returns the number of payments."""
    deadline = time.monotonic() + 3
    paid = 0

    # A key keeps all ids of the last second.
    while paid < 60 or time.monotonic() < deadline:
        pay_with_id(node, f"later-{paid}", "card")
        paid += 1
    return paid


def require_doubt(node: Node) -> None:
    wait("a loss names the resends", lambda: "busy keys may count resends" in str(list_open_losses(node)))
    require("windows_partial" in node.peek("pay", "card")[1], "the doubt has no mark")


def check_resend_to_busy_key(stack: ExitStack, program: Path) -> None:
    """A key that has forgotten the ids of lost requests marks their resends, until Valkey is emptied."""
    server = Server(stack)
    survivor = start_with_lost_records(stack, program, server)
    count = LOST_COUNT + pay_until_forgotten(survivor)
    accept_until_complete(survivor)

    resend_lost_payments(survivor)
    require_doubt(survivor)
    survivor.start()
    require_doubt(survivor)

    server.ask("flushall")
    survivor.expect("pay", "card", count)


def check_resend_of_unannounced(stack: ExitStack, program: Path) -> None:
    """A resend has a mark if only Valkey knows its lost first attempt, until that doubt is accepted."""
    server = Server(stack)
    survivor, lost = start_without_replica(stack, program, server)
    survivor.put_flow("pay", "30d")
    lost.expect("pay", "card", 0)

    survivor.kill()
    lost.call("/v1/decisions/pay", LOST_PAYMENTS[0])
    lost.stop()
    survivor.start()

    command(survivor, "admin", "members", "remove", "2")
    accept_losses(survivor)
    require(accept_until_complete(survivor) == 1, "Valkey lacks the lost payment")
    require(pay_with_id(survivor, "new", "card")["degraded"] == [], "a new payment has a mark")

    resent = survivor.call("/v1/decisions/pay", LOST_PAYMENTS[0])
    require(resent["degraded"] == ["windows_partial"], f"the resend is marked {resent['degraded']}")
    require_doubt(survivor)
    accept_until_complete(survivor)


def check_advice_of_loss(stack: ExitStack, program: Path) -> None:
    """The loss of a member's records advises to empty Valkey, after which an undetected resend counts once."""
    server = Server(stack)
    survivor, lost = start_without_replica(stack, program, server)
    survivor.put_flow("pay", "30d")
    lost.expect("pay", "card", 0)

    survivor.kill()
    for payment in LOST_PAYMENTS:
        lost.call("/v1/decisions/pay", payment)
    lost.stop()
    survivor.start()
    count = pay_until_forgotten(survivor)

    command(survivor, "admin", "members", "remove", "2")
    for words in (["losses"], ["alerts", "list"]):
        wait(f"{words} has the advice", partial(has_advice, survivor, words))

    server.ask("flushall")
    wait("the refill lacks the lost payments", lambda: accept_until_complete(survivor) == count)

    for payment in LOST_PAYMENTS:
        survivor.call("/v1/decisions/pay", payment)
    survivor.expect("pay", "card", count + LOST_COUNT)


def has_advice(node: Node, words: list[str]) -> bool:
    return "empty Valkey before you accept" in attempt_command(node, "admin", *words).stdout


def check_rollback_after_refill(stack: ExitStack, program: Path) -> None:
    """A window gets the resends at its return, if Valkey lost their first counts while it was removed."""
    server = Server(stack)
    survivor = start_with_lost_records(stack, program, server)
    survivor.put_flow("pay", "31d")
    wait("the backfill ends", lambda: accept_until_complete(survivor) == 0)

    resend_lost_payments(survivor)
    wait("the resends count", lambda: survivor.peek("pay", "card") == (LOST_COUNT, []))

    for _ in range(2):
        server.ask("flushall")
        survivor.expect("pay", "card", LOST_COUNT)

        survivor.put_flow("pay", "30d")
        survivor.expect("pay", "card", LOST_COUNT)


def check_resent_label_after_backfill(stack: ExitStack, program: Path) -> None:
    """Chargebacks that a lost node counted survive a resend, the return of their window and a refill."""
    server = Server(stack)
    survivor, lost = start_without_replica(stack, program, server)
    put_label_flow(survivor, "30d", has_rule=True)
    lost.expect("pay", "card", 0)

    for payment in LOST_PAYMENTS:
        charge_back(lost, lost.call("/v1/decisions/pay", payment))
    wait("the chargebacks count", lambda: survivor.peek("pay", "card") == (LOST_COUNT, []))

    lost.stop()
    command(survivor, "admin", "members", "remove", "2")
    accept_losses(survivor)
    put_label_flow(survivor, "31d", has_rule=True)
    wait("the backfill ends", lambda: accept_until_complete(survivor) == 0)

    for payment in LOST_PAYMENTS:
        charge_back(survivor, survivor.call("/v1/decisions/pay", payment))
    wait("the resends count", lambda: survivor.peek("pay", "card") == (LOST_COUNT, []))

    put_label_flow(survivor, "30d", has_rule=True)
    survivor.expect("pay", "card", LOST_COUNT)
    server.ask("flushall")
    survivor.expect("pay", "card", LOST_COUNT)
