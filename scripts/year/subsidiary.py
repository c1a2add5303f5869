"""A subsidiary's small cluster, with one node and one store in each of two regions, on machines that sleep."""

import os
import subprocess
import uuid
from pathlib import Path

from .cluster import Node
from .common import HOUR, eventually, expect, from_text
from .firm import Firm
from .restores import back_up

REGIONS = ("eu", "us")
SLEEP = 8 * HOUR


def run_subsidiary(firm: Firm) -> None:
    cluster = firm.cluster
    library = cluster.folder / "sleep.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("sleep.c")], check=True)
    slept = cluster.folder / "slept"
    slept.touch()

    nodes = [cluster.add_spare(region) for region in REGIONS]
    for node in nodes:
        node.configure(nodes, node.folder / "store", f'node.region = "{node.name}"\n')
        node.start(LD_PRELOAD=str(library), UNDER_TEST_SLEEP=str(slept))
    for node in nodes:
        node.wait_ready()

    for node in nodes:
        launch_flow(node)
    check_backup(nodes)

    woken_at = firm.clock.now() + SLEEP
    os.truncate(slept, SLEEP // 1_000)
    for node in nodes:
        decision = node.post(f"/v1/decisions/{node.name}", {"input": {"amount": 1}})
        expect(f"whether {decision['as_of']} is after the sleep", from_text(decision["as_of"]) >= woken_at, True)
        expect("the marks after a sleep", decision["degraded"], [])

    for node in nodes:
        node.stop()


def launch_flow(node: Node) -> None:
    """Creates a flow that is limited to the node's region, and makes one decision."""
    flow = {"flow": node.name, "regions": [node.name], "fields": {"amount": {"type": "int"}}}
    put = {"kind": "flow", "name": node.name, "op": "put", "body": flow}
    change = {"request_id": uuid.uuid4().hex, "why": "the launch", "changes": [put]}

    eventually(lambda: node.post("/v1/changes", change))
    node.post(f"/v1/decisions/{node.name}", {"request_id": f"order-within-{node.name}", "input": {"amount": 1}})


def check_backup(nodes: list[Node]) -> None:
    back_up(nodes[0])
    eventually(lambda: nodes[0].run("backup", "--verify"))

    for node in nodes:
        stored = b"".join(file.read_bytes() for file in (node.folder / "store").rglob("*") if file.is_file())
        found = [region for region in REGIONS if f"order-within-{region}".encode() in stored]
        expect(f"the regions with records in the store of {node.name}", found, [node.name])
