"""The layout of keys during an upgrade from 38e8aa1b, which cannot read the compact one."""

import tempfile
from contextlib import ExitStack, chdir
from pathlib import Path

from deploy_checks.common import Json, require, wait

from .processes import Node, Server

OLD_VERSION = 12
# The busy card has enough payments for a fold.
PAYMENTS = {"busy": 100, "quiet": 2}


def change_hold(node: Node, change: dict[str, Json]) -> None:
    changes = [{"kind": "member", "name": "version"} | change]
    node.call("/v1/changes", {"request_id": f"hold-{change['op']}", "why": "a check", "changes": changes})


def pay_round(node: Node, server: Server, number: int) -> None:
    for card, count in PAYMENTS.items():
        node.expect("long", card, number * count)
        node.pay("long", [card] * count)
        wait("Valkey has the payments", lambda: not server.ask("keys vd{??}[0-9a-f]*r").strip())
        node.expect("long", card, (number + 1) * count)


def check_upgrade(older: Path, program: Path) -> None:
    with tempfile.TemporaryDirectory() as folder, chdir(folder), ExitStack() as stack:
        server = Server(stack)
        node = Node(stack, older, [server.url])
        node.put_flow("long", "1h")
        change_hold(node, {"op": "put", "body": {"version": OLD_VERSION}})
        pay_round(node, server, 0)

        for number, running in enumerate([program, older, program], start=1):
            node.program = running
            node.start()
            pay_round(node, server, number)
            require(node.metric("verdict_valkey_resent_total") == 0, "the counts come from a refill")

        change_hold(node, {"op": "delete"})
        wait("the version rises", lambda: node.call("/v1/status")["cluster"]["version"] > OLD_VERSION)
        node.start()
        pay_round(node, server, 4)

    print("ok: the older program reads every key until the cluster's version rises", flush=True)
