"""An application that retries, and the test of whether nodes are one cluster."""

import itertools
import json
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from .common import TIMEOUT_S, Failure, Json, require, wait
from .hosts import Host

FLOW = {"flow": "order", "unit": "card", "fields": {"card": {"type": "symbol"}, "amount": {"type": "int"}}}
FLAG = {"state": "ENABLED", "variants": {"on": True}, "defaultVariant": "on"}


def await_cluster(nodes: list[Host]) -> Json:
    """Waits until the nodes are ready, and are the only members and all voters. Returns the first one's view."""

    def look() -> Json:
        for node in nodes:
            node.get("/readyz")
        views = [node.get("/v1/admin/members") for node in nodes]
        require(len({(view["cluster_id"], view["leader"]) for view in views}) == 1, f"the nodes differ: {views}")
        wanted = {view["node_id"]: True for view in views}
        for view in views:
            members = {peer["member"]["node_id"]: peer["member"]["voter"] for peer in view["peers"]}
            require(members == wanted and len(members) == len(nodes), f"members {members}, running {list(wanted)}")
        return views[0]["leader"] and views[0]

    return wait(f"{len(nodes)} nodes are one cluster", look)


def await_operator(node: Host) -> None:
    command = ["verdict", "admin", "--key", "/var/lib/verdict/operator.key", "status"]
    wait("the node's key file is that of an operator", lambda: node.execute(*command))


def find_leader(nodes: list[Host]) -> Host:
    def look() -> Host | None:
        return next((node for node in nodes if node.get("/v1/admin/members")["role"] == "leader"), None)

    return wait("a node leads", look)


class Client:
    """Sends changes and decisions to all nodes in turn, whether they are ready or not."""

    def __init__(self, nodes: list[Host]) -> None:
        self.nodes = nodes
        self.turns = itertools.count()
        self.flags: list[str] = []
        self.decisions = 0
        self.longest_s = 0.0
        self.put("flow", "order", FLOW)
        wait("every node serves the flow", lambda: all(map(self.is_served, nodes)))

    def is_served(self, node: Host) -> bool:
        return node.request("/v1/decisions/order", {"input": {"card": "first"}})[0] == 200

    def post(self, path: str, body: Json) -> Json:
        """Retries as docs/internals/applications.md says: with the same id, after no response, 429 or 503."""
        body = {"request_id": str(uuid.uuid4()), **body}
        start = time.monotonic()
        while True:
            node = self.nodes[next(self.turns) % len(self.nodes)]
            try:
                status, text = node.request(path, body)
            except OSError as error:
                status, text = 503, str(error)
            if status == 200:
                self.longest_s = max(self.longest_s, time.monotonic() - start)
                return json.loads(text)
            if status not in (429, 503) or time.monotonic() - start > TIMEOUT_S:
                raise Failure(f"a request of a client that retries failed: {node.name}{path}: {status} {text}")
            time.sleep(0.05)

    def put(self, kind: str, name: str, body: Json) -> None:
        self.post(
            "/v1/changes", {"why": "a check", "changes": [{"kind": kind, "name": name, "op": "put", "body": body}]}
        )

    def change(self) -> None:
        name = f"flag-{len(self.flags)}"
        self.put("flag", name, FLAG)
        self.flags.append(name)

    def decide(self) -> str:
        decision = self.post("/v1/decisions/order", {"input": {"card": str(self.decisions % 50), "amount": 20}})
        self.decisions += 1
        return str(decision["decision_id"])

    def run_during(self, faults: Callable[[], None]) -> None:
        done = threading.Event()

        def repeat(action: Callable[[], object], pause_s: float) -> None:
            while not done.wait(pause_s):
                action()

        with ThreadPoolExecutor() as pool:
            workers = [pool.submit(repeat, self.change, 0.2), pool.submit(repeat, self.decide, 0.01)]
            try:
                wait("the load begins", lambda: (self.flags and self.decisions) or any(w.done() for w in workers))
                faults()
            finally:
                done.set()
            for worker in workers:
                worker.result()

    def require_changes(self, nodes: list[Host]) -> None:
        def look() -> bool:
            for node, name in itertools.product(nodes, self.flags):
                node.get(f"/v1/objects/flag/{name}")
            return True

        wait("every node has every acknowledged change", look)
