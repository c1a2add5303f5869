"""What a loss in Valkey degrades, and how the refill ends it."""

import time
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

from deploy_checks.common import TIMEOUT_S, Json, require, wait

from .processes import Node, Server

RESENT = "verdict_valkey_resent_total"


def check_refill(stack: ExitStack, program: Path) -> None:
    """A refill skips expired events, restores the short window first, keeps ties, and continues after a kill."""
    batches = 300
    cards = [f"card-{number}" for number in range(200)]
    server = Server(stack)
    node = Node(stack, program, [server.url], {"journal.segment_bytes": 1 << 20})
    node.put_flow("short", "1s")
    node.pay("short", cards)
    wait("the keys expire", lambda: int(server.ask("dbsize")) <= 128)
    before = node.metric(RESENT)
    server.ask("flushall")
    node.expect("short", cards[0], 0)
    require(node.metric(RESENT) == before, "expired events are sent again")

    node.put_flow("long", "30d")
    # Enough payments for a fold, so that the erased ones could share a bucket with the new ones.
    node.pay("long", ["returned"] * 40)
    for batch in range(batches):
        node.pay("long", cards)
        if batch == batches // 2:
            node.fetch("/v1/units/returned", method="DELETE")
    as_of = datetime.now(UTC).isoformat(timespec="seconds")
    node.visit("long", "earlier", as_of)
    node.pay("short", ["last"])
    wait("these payments are older than the short window", lambda: node.peek("short", "last") == (0, []))
    server.ask("flushall")

    deadline = time.monotonic() + TIMEOUT_S
    while " s left" not in node.warnings() or node.peek("short", "new") != (0, []):
        require(time.monotonic() < deadline, "the short window has not recovered during the refill")
    require("windows_evicted" in node.peek("long", cards[0])[1], "the long window has no mark during its refill")

    node.visit("long", "later", as_of)
    node.pay("long", ["returned"] * 40)
    node.pay("long", cards)
    node.start()
    for card in cards[::2]:
        node.expect("long", card, batches + 1)

    node.expect("long", "returned", 40)
    node.expect("long", "visitor", 2)
    shop = node.visit("long", "next", as_of)
    require(shop == "later", f"of two payments with the same time, the last is {shop}")


def lose_zone(stack: ExitStack, program: Path, copies: bool) -> tuple[Node, Node]:
    """Kills the primary and a node whose seven payments the replica lacks. Returns a survivor and that node."""
    primary = Server(stack)
    replica = Server(stack, f"replicaof 127.0.0.1 {primary.port}")
    urls = [primary.url, replica.url]
    first = Node(stack, program, urls)
    for _ in range(2):
        settings = {"cluster.join": first.call("/v1/admin/tokens", {})["token"], "journal.copy": copies}
        lost = Node(stack, program, urls, settings)

    def voters() -> list[Json]:
        return [peer for peer in first.call("/v1/admin/members")["peers"] if peer["member"]["voter"]]

    wait("there are three voters", lambda: len(voters()) == 3)
    first.put_flow("short", "3s")
    first.put_flow("long", "1h")
    lost.expect("long", "card", 0)
    replica.wait_for("info replication", "link_status:up")
    primary.ask("acl setuser default -psync -sync")
    primary.ask("client kill type replica")

    lost.pay("long", ["card"] * 7)
    lost.pay("short", ["card"])
    wait("a short window has passed", lambda: first.peek("short", "card") == (0, []))
    lost.kill()
    primary.kill()
    replica.ask("replicaof no one")
    return first, lost


def check_zone_with_replica(stack: ExitStack, program: Path) -> None:
    """The holder of a replica sends the lost events of its owner, and the owner does not repeat them."""
    first, lost = lose_zone(stack, program, copies=True)
    wait("the events are back", lambda: first.peek("long", "card") == (7, ["windows_partial"]))
    wait("a warning names the node", lambda: "node 3 is away" in first.warnings())

    lost.start()
    first.expect("long", "card", 7)


def check_zone_without_replica(stack: ExitStack, program: Path) -> None:
    """A loss degrades only its lane and the windows that reach it, also after a restart."""
    first, lost = lose_zone(stack, program, copies=False)
    first.start()
    wait("the short window recovers", lambda: first.peek("short", "card")[1] == ["windows_partial"])
    require("windows_evicted" in first.peek("long", "card")[1], "the restart has forgotten the loss")
    wait("a warning names the node", lambda: "lost events of node 3" in first.warnings())

    others = first.pay("long", [f"new-{number}" for number in range(200)])
    require(sum(decision["outcome"] == "review" for decision in others) < 30, "lanes without a loss are degraded")

    lost.start()
    first.expect("long", "card", 7)


def check_double_in_backfill(stack: ExitStack, program: Path) -> None:
    """A request that two nodes have decided counts once, although a backfill came before they met."""
    server = Server(stack)
    later = Node(stack, program, [server.url])
    token = later.call("/v1/admin/tokens", {"voter": False})["token"]
    earlier = Node(stack, program, [server.url], {"cluster.join": token})
    later.put_flow("pay", "30d")
    earlier.expect("pay", "card", 0)

    payment = {"request_id": "twice", "input": {"card": "card"}}
    later.kill()
    earlier.call("/v1/decisions/pay", payment)
    earlier.kill()

    later.start()
    later.call("/v1/decisions/pay", payment)
    later.change_flow("pay", "31d")
    wait("the backfill ends", lambda: "a window is filled" in (later.folder / "log").read_text())

    earlier.start()
    wait("the double is detected", lambda: later.metric("verdict_window_doubles_total") > 0)
    for length in ("31d", "30d"):
        later.put_flow("pay", length)
        wait("the request counts once", lambda: later.peek("pay", "card") == (1, []))
