"""An upgrade of three nodes from 38e8aa1b, which cannot read the compact layout of keys."""

import tempfile
from contextlib import ExitStack, chdir
from pathlib import Path

from deploy_checks.common import require, wait

from .labels import start_members
from .processes import Node, Server

# The busy card has enough payments for a fold.
PAYMENTS = {"busy": 40, "quiet": 1}


def pay_round(nodes: list[Node], paid: dict[str, int]) -> None:
    for node in nodes:
        for card, count in PAYMENTS.items():
            decisions = node.pay("long", [card] * count)
            marks = {mark for decision in decisions for mark in decision["degraded"]}
            require("windows_unavailable" not in marks, f"a node cannot read the key of {card}")
            paid[card] += count


def expect_right_or_marked(node: Node, card: str, count: int) -> None:
    def is_right_or_marked() -> bool:
        found, marks = node.peek("long", card)
        return bool(found == count or (found < count and "windows_partial" in marks))

    wait(f"the count of {card} is right or marked", is_right_or_marked)


def expect_right(nodes: list[Node], paid: dict[str, int]) -> None:
    wait("Valkey has the payments", lambda: all(node.peek("long", "busy")[0] == paid["busy"] for node in nodes))
    for node in nodes:
        for card, count in paid.items():
            node.expect("long", card, count)


def check_upgrade(older: Path, program: Path) -> None:
    with tempfile.TemporaryDirectory() as folder, chdir(folder), ExitStack() as stack:
        server = Server(stack)
        nodes = start_members(stack, older, server)
        nodes[0].put_flow("long", "1h")
        wait("all nodes serve the flow", lambda: [node.peek("long", "new") for node in nodes])

        paid = dict.fromkeys(PAYMENTS, 0)
        pay_round(nodes, paid)
        expect_right(nodes, paid)

        for upgraded in nodes:
            upgraded.stop()
            upgraded.program = program
            upgraded.start()

            pay_round(nodes, paid)
            for node in nodes:
                for card, count in paid.items():
                    expect_right_or_marked(node, card, count)

        expect_right(nodes, paid)
        pay_round(nodes, paid)
        expect_right(nodes, paid)

    print("ok: counts are right or marked during the upgrade, and right without a mark after it", flush=True)
