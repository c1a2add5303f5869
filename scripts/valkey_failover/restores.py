"""A restore of Verdict, beside a Valkey that still has the counts of the lost records."""

import os
import shutil
import subprocess
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

from deploy_checks.common import Json, require, wait

from .labels import charge_back, put_label_flow
from .processes import KEY, Node, Server


def attempt_command(node: Node, *words: str) -> subprocess.CompletedProcess[str]:
    variables = {"VERDICT_API_KEY": KEY, "VERDICT_URL": f"http://127.0.0.1:{node.port}"}
    return subprocess.run(
        [node.program, *words], cwd=node.folder, env=os.environ | variables, capture_output=True, text=True, check=False
    )


def command(node: Node, *words: str) -> str:
    """Returns what the command prints on standard error."""
    done = attempt_command(node, *words)
    require(done.returncode == 0, f"{words} failed: {done.stderr}")
    return done.stderr


def start_with_store(stack: ExitStack, program: Path, server: Server) -> Node:
    store = Path("store").resolve()
    store.mkdir()
    settings = {"archive.url": str(store), "backup.secret": "a-secret-for-the-backups-of-a-check"}
    return Node(stack, program, [server.url], settings)


def list_open_losses(node: Node) -> list[Json]:
    return [loss for loss in node.call("/v1/admin/losses")["losses"] if not loss.get("accepted_by")]


def accept_losses(node: Node) -> None:
    wait("a loss is open", lambda: list_open_losses(node))
    command(node, "admin", "losses", "accept", "--why", "a check")


def restore(node: Node) -> None:
    node.stop()
    shutil.rmtree(node.folder / "data")
    command(node, "restore", "--config", "node.toml")

    node.start()
    accept_losses(node)


def pay_with_id(node: Node, request_id: str, card: str, flow: str = "pay") -> Json:
    return node.call(f"/v1/decisions/{flow}", {"request_id": request_id, "input": {"card": card}})


def check_resent_label(stack: ExitStack, program: Path) -> None:
    """Chargebacks that are sent again after a restore count once, and a new one counts too."""
    node = start_with_store(stack, program, Server(stack))
    put_label_flow(node, has_rule=True)
    node.expect("pay", "card", 0)

    # So many that the key folds some of them into its buckets.
    payments = node.pay("pay", ["card"] * 60)
    command(node, "backup")
    for payment in payments[1:]:
        charge_back(node, payment)
    wait("the chargebacks count", lambda: node.peek("pay", "card") == (59, []))

    restore(node)
    node.expect("pay", "card", 0)
    for payment in payments:
        charge_back(node, payment)
    wait("each chargeback counts once", lambda: node.peek("pay", "card") == (60, []))


def check_resent_payment(stack: ExitStack, program: Path) -> None:
    """After each restore the counts equal the records, and resent payments count once without a mark."""
    node = start_with_store(stack, program, Server(stack))
    node.put_flow("pay", "30d")
    pay_with_id(node, "kept", "card")
    command(node, "backup")

    # More than a key can recognise, and one without an id.
    payments: list[Json] = [{"request_id": f"lost-{number}", "input": {"card": "card"}} for number in range(60)]
    payments.append({"as_of": datetime.now(UTC).isoformat(), "input": {"card": "card"}})

    for is_restored in (False, True, True):
        if is_restored:
            restore(node)
        node.expect("pay", "card", 1)

        for payment in payments:
            require(node.call("/v1/decisions/pay", payment)["degraded"] == [], f"{payment} has a mark")
        node.expect("pay", "card", 1 + len(payments))


def check_import_after_restore(stack: ExitStack, program: Path) -> None:
    """A file brings back the payments that a restore has lost, and they count once."""
    node = start_with_store(stack, program, Server(stack))
    node.put_flow("pay", "30d")
    command(node, "backup")

    paid = datetime.now(UTC).isoformat()
    node.call("/v1/decisions/pay", {"as_of": paid, "input": {"card": "card"}})
    node.expect("pay", "card", 1)
    restore(node)
    node.expect("pay", "card", 0)

    (node.folder / "lost.csv").write_text(f"id,time,card\nlost,{paid},card\n")
    command(node, "import", "events", "lost.csv", "--flow", "pay")
    wait("the imported payment counts once", lambda: node.peek("pay", "card") == (1, []))


def check_refill_without_room(stack: ExitStack, program: Path) -> None:
    """A refill that would not fit does not start, says so, and leaves the mark until it has room."""
    server = Server(stack)
    node = start_with_store(stack, program, server)
    node.put_flow("pay", "30d")
    node.pay("pay", ["card"])
    command(node, "backup")
    node.pay("pay", ["card"])
    node.expect("pay", "card", 2)

    server.ask("setrange ballast 20000000 x")
    server.ask("config set maxmemory 36mb")
    restore(node)
    wait("the status names the lack of room", lambda: "a refill does not fit" in node.warnings())
    require(node.peek("pay", "card")[1], "the count of a lost record has no mark")
    require(not server.ask("keys vd{00}g*").strip(), "the refill has started")

    server.ask("config set maxmemory 0")
    node.expect("pay", "card", 1)


def check_retry_at_new_node(stack: ExitStack, program: Path) -> None:
    """Payments of a backup count once, although their retries go to a node that has joined after the restore."""
    server = Server(stack)
    restored = start_with_store(stack, program, server)
    restored.put_flow("pay", "30d")

    # More than the key itself can recognise.
    payments = [{"request_id": f"pay-{number}", "input": {"card": "card"}} for number in range(40)]
    for payment in payments:
        restored.call("/v1/decisions/pay", payment)
    command(restored, "backup")
    restore(restored)

    joined = Node(stack, program, [server.url], {"cluster.join": restored.call("/v1/admin/tokens", {})["token"]})
    for payment in payments:
        joined.call("/v1/decisions/pay", payment)
        require("use the same one" not in restored.warnings(), "a new member seems to have another Valkey")
    restored.pay("pay", ["card"] * 20)

    def accept_and_peek() -> bool:
        if list_open_losses(restored):
            accept_losses(restored)
        return all(node.peek("pay", "card") == (60, []) for node in (restored, joined))

    wait("each payment counts once", accept_and_peek)


def check_restored_node_replaced(stack: ExitStack, program: Path) -> None:
    """Replacing the restored node keeps its generation, and leaves no mark."""
    server = Server(stack)
    restored = start_with_store(stack, program, server)
    restored.put_flow("pay", "30d")
    restored.pay("pay", ["card"])
    command(restored, "backup")

    pay_with_id(restored, "lost", "card")
    restore(restored)

    def join(member: Node) -> Node:
        return Node(stack, program, [server.url], {"cluster.join": member.call("/v1/admin/tokens", {})["token"]})

    nodes = [join(restored), join(restored)]
    wait("the node can stop", lambda: attempt_command(restored, "admin", "safe-to-stop", "1").returncode == 0)
    nodes[0].expect("pay", "card", 1)
    restored.stop()

    # This node never hears the removed one.
    nodes.append(join(nodes[0]))
    removal = ["admin", "members", "remove", "1", "--why", "a check"]
    wait("the node is removed", lambda: attempt_command(nodes[0], *removal).returncode == 0)
    for node in nodes:
        node.expect("pay", "card", 1)

    pay_with_id(nodes[2], "lost", "card")
    for node in nodes:
        node.expect("pay", "card", 2)


def check_backfill_after_restore(stack: ExitStack, program: Path) -> None:
    """A window that is backfilled after a restore counts each record once."""
    node = start_with_store(stack, program, Server(stack))
    node.put_flow("pay", "30d")
    node.pay("pay", ["card"])
    command(node, "backup")
    restore(node)
    node.expect("pay", "card", 1)

    node.put_flow("pay", "29d")
    node.expect("pay", "card", 1)


def check_erased_before_restore(stack: ExitStack, program: Path) -> None:
    """An erased card stays erased after a rollback of its flow's unit, and in a backup from before that unit."""
    node = start_with_store(stack, program, Server(stack))

    def put_flow(step: str, unit: str | None) -> None:
        flow = {"flow": "pay", "unit": unit, "fields": {"card": {"type": "string", "sensitive": True}}}
        changes = [{"kind": "flow", "name": "pay", "op": "put", "body": flow}]
        change = {"request_id": step, "why": "a check", "changes": changes}
        wait("the flow is applied", lambda: node.call("/v1/changes", change))

    def require_erased(moment: str) -> None:
        records = node.fetch("/v1/records")
        require("card-kept" in records and "card-gone" not in records, f"the records {moment}: {records}")

    put_flow("first", None)
    node.pay("pay", ["card-gone", "card-kept"])
    command(node, "backup")

    put_flow("with a unit", "card")
    wait("the unit has its decision", lambda: node.call("/v1/units/card-gone")["decisions"])
    node.fetch("/v1/units/card-gone", method="DELETE")

    put_flow("back", None)
    node.stop()
    node.start()
    require_erased("after a rollback and a restart")

    restore(node)
    require_erased("after a restore")
