"""What a node decides without Valkey, and how it gets back to a managed service."""

import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from deploy_checks.common import Json, make_certificate, require, wait

from .processes import Node, Server, free_port, start_proxy


def check_local_limit(stack: ExitStack, program: Path) -> None:
    """Without Valkey, a limit holds for the parallel payments of one node, and they count once afterwards."""
    server = Server(stack)
    node = Node(stack, program, [server.url])
    node.put_flow("long", "1h")
    rule = {"id": "many", "when": "windows.payments >= 3", "then": {"outcome": "decline"}}
    body = {"rule_set": "long", "flow": "long", "rules": [rule]}
    changes = [{"kind": "rule_set", "name": "long", "op": "put", "body": body}]
    node.call("/v1/changes", {"request_id": str(uuid.uuid4()), "why": "a check", "changes": changes})

    def pay(_: int) -> Json:
        return node.call("/v1/decisions/long", {"input": {"card": "tester"}})

    server.kill()
    with ThreadPoolExecutor(10) as pool:
        decisions = list(pool.map(pay, range(30)))
    outcomes = sorted(decision["outcome"] for decision in decisions)
    require(outcomes == ["decline"] * 27 + ["review"] * 3, f"the outcomes are {outcomes}")
    for decision in decisions:
        require(decision["degraded"] == ["windows_unavailable"], str(decision))
        require(node.call(f"/v1/decisions/{decision['decision_id']}:replay", {})["equal"], "a replay differs")

    server.start()
    node.expect("long", "tester", 30)


def check_moved_name(stack: ExitStack, program: Path) -> None:
    """One address leads to the primary, and moves only after the node has connected to the new replica."""
    old = Server(stack)
    new = Server(stack, f"replicaof 127.0.0.1 {old.port}")
    new.wait_for("info replication", "link_status:up")
    target = old
    node = Node(stack, program, [start_proxy(stack, lambda: target)])
    node.put_flow("long", "1h")
    node.pay("long", ["card"])

    old.ask("failover")
    wait("the node refuses the replica", lambda: "is a replica" in node.warnings())
    wait("all lanes are down", lambda: node.metric("verdict_valkey_lanes_down") == 64)
    old.ask("config resetstat")
    # Only the node sends INFO, so its connection to the replica exists once the counter does.
    old.wait_for("latency histogram info", "calls")

    target = new
    node.expect("long", "card", 1)


def check_shards_by_address(stack: ExitStack, program: Path) -> None:
    """A cluster with TLS names its shard by IP address, and its certificate has only the host name."""
    certificate, key = Path("tls.crt").resolve(), Path("tls.key").resolve()
    make_certificate(certificate, key, "localhost")

    lines = ["port 0", "tls-port {port}", "tls-cluster yes", "tls-auth-clients no", f"tls-key-file {key}"]
    lines += [f"tls-cert-file {certificate}", f"tls-ca-cert-file {certificate}"]
    lines += ["cluster-enabled yes", f"cluster-port {free_port()}", "cluster-announce-ip 127.0.0.1"]
    server = Server(stack, *lines, login=["--tls", "--cacert", str(certificate)])
    server.ask("cluster addslotsrange 0 16383")
    server.wait_for("cluster info", "cluster_state:ok")

    settings = {"windows.valkey_ca_file": str(certificate)}
    node = Node(stack, program, [f"rediss://127.0.0.1:{server.port}"], settings)
    wait("the node refuses a name that it was not given", lambda: "not valid for name" in node.warnings())

    node.settings["windows.valkey"] = [f"rediss://localhost:{server.port}"]
    node.start()
    node.put_flow("long", "1h")
    node.pay("long", ["card"])
    node.expect("long", "card", 1)
