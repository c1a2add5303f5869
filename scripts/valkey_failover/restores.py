"""A restore of Verdict, beside a Valkey that still has the counts of the lost records."""

import os
import shutil
import subprocess
import time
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


def check_resent_label(stack: ExitStack, program: Path) -> None:
    """Chargebacks that are sent again after a restore count once, and a new one counts too."""
    node = start_with_store(stack, program, Server(stack))
    put_label_flow(node)
    node.expect("pay", "card", 0)

    # So many that the key folds some of them into its buckets.
    payments = node.pay("pay", ["card"] * 60)
    command(node, "backup")
    for payment in payments[1:]:
        charge_back(node, payment)

    restore(node)
    node.expect("pay", "card", 59)
    for payment in payments:
        charge_back(node, payment)
    node.expect("pay", "card", 60)


def check_resent_busy_label(stack: ExitStack, program: Path) -> None:
    """A key with more chargebacks than it remembers has a mark when one is sent again after a restore."""
    node = start_with_store(stack, program, Server(stack))
    put_label_flow(node)
    node.expect("pay", "card", 0)

    payments = [payment for _ in range(22) for payment in node.pay("pay", ["card"] * 100)]
    command(node, "backup")
    for payment in payments:
        charge_back(node, payment)
    node.expect("pay", "card", len(payments))

    restore(node)
    node.expect("pay", "card", len(payments))
    charge_back(node, payments[0])
    wait("the count has a mark", lambda: node.peek("pay", "card") == (len(payments) + 1, ["windows_partial"]))
    wait("the status names the doubt", lambda: "may repeat them" in node.warnings())


def check_resent_payment(stack: ExitStack, program: Path) -> None:
    """After a restore, a resent payment marks its windows at any member, and so does the loss of the kept counts."""
    server = Server(stack)
    node = start_with_store(stack, program, server)
    node.put_flow("pay", "30d")
    command(node, "backup")

    payment = {"as_of": datetime.now(UTC).isoformat(), "input": {"card": "card"}}
    node.call("/v1/decisions/pay", payment)
    restore(node)
    member = Node(stack, program, [server.url], {"cluster.join": node.call("/v1/admin/tokens", {})["token"]})
    member.expect("pay", "card", 1)

    require("windows_partial" in member.call("/v1/decisions/pay", payment)["degraded"], "the resent one has no mark")
    wait("the status names the doubt", lambda: "may repeat them" in member.warnings())
    wait("the other node has the mark", lambda: node.peek("pay", "card") == (2, ["windows_partial"]))
    accept_losses(node)
    node.expect("pay", "card", 2)

    server.ask("flushall")
    wait("the status names the loss", lambda: "Valkey has lost them" in node.warnings())
    wait("the lower count has a mark", lambda: node.peek("pay", "card") == (1, ["windows_partial"]))


def pay_with_id(node: Node, request_id: str, card: str, flow: str = "pay") -> Json:
    return node.call(f"/v1/decisions/{flow}", {"request_id": request_id, "input": {"card": card}})


def check_resent_request_id(stack: ExitStack, program: Path) -> None:
    """After a restore, each payment that is resent without its time has a mark, and new payments have none."""
    node = start_with_store(stack, program, Server(stack))
    node.put_flow("pay", "30d")
    command(node, "backup")

    # So many that the key folds the first ones into its buckets.
    for number in range(14):
        pay_with_id(node, f"lost-{number}", "card")
        node.expect("pay", "card", number + 1)
    restore(node)
    node.expect("pay", "card", 14)

    for card in ["card", "another"]:
        require(pay_with_id(node, f"new-{card}", card)["degraded"] == [], f"a new payment of {card} has a mark")

    # The second one shows that an acceptance covers no later repeat.
    for lost in ["lost-0", "lost-13"]:
        require("windows_partial" in pay_with_id(node, lost, "card")["degraded"], f"{lost} has no mark")
        wait("the status names the doubt", lambda: "may repeat them" in node.warnings())
        accept_losses(node)
        wait("the mark ends", lambda: node.peek("pay", "card")[1] == [])


def check_resent_after_acceptance(stack: ExitStack, program: Path) -> None:
    """An accepted doubt covers no later resend, whether a busy key has forgotten its id or it names its time."""
    node = start_with_store(stack, program, Server(stack))
    node.put_flow("pay", "30d")
    command(node, "backup")

    dated = {"as_of": datetime.now(UTC).isoformat(), "input": {"card": "card"}}
    node.call("/v1/decisions/pay", dated)
    for number in range(60):
        pay_with_id(node, f"lost-{number}", "card")
        node.expect("pay", "card", number + 2)
    restore(node)
    node.expect("pay", "card", 61)

    by_id = {"request_id": "lost-0", "input": {"card": "card"}}
    for payment in [dated, by_id, dated]:
        require("windows_partial" in node.call("/v1/decisions/pay", payment)["degraded"], f"{payment} has no mark")
        accept_losses(node)
        wait("the mark ends", lambda: node.peek("pay", "card")[1] == [])

    # The node has not seen the acceptance yet when the second payment arrives.
    node.call("/v1/decisions/pay", dated)
    accept_losses(node)
    node.call("/v1/decisions/pay", dated)
    wait("another loss is open", lambda: list_open_losses(node))
    require(list_open_losses(node)[0]["cause"].endswith("after that time"), "the advice is cut off")
    require(node.peek("pay", "card")[1] == ["windows_partial"], "the acceptance has covered a later payment")


def check_resent_outlasts_original(stack: ExitStack, program: Path) -> None:
    """The mark of a resent payment lasts while that payment counts, also after the original has left."""
    node = start_with_store(stack, program, Server(stack))
    node.put_flow("pay", "40s")
    command(node, "backup")

    pay_with_id(node, "lost", "card")
    node.expect("pay", "card", 1)
    restore(node)
    restored = time.monotonic()

    # The resent payment must stay in the window for some time after the restore has left it.
    wait("the restore is old enough", lambda: time.monotonic() > restored + 10)
    require("windows_partial" in pay_with_id(node, "lost", "card")["degraded"], "the resent one has no mark")
    wait("the restore has left the window", lambda: time.monotonic() > restored + 43)
    require(node.peek("pay", "card")[1] == ["windows_partial"], "the mark has ended before the resent payment")


def check_resent_payment_and_label(stack: ExitStack, program: Path) -> None:
    """A resent payment that no window counts has no mark, and its chargeback has one, also after a second restore."""
    server = Server(stack)
    node = start_with_store(stack, program, server)
    put_label_flow(node, has_rule=True)
    node.expect("pay", "card", 0)
    command(node, "backup")

    for lost in ["first", "second"]:
        charge_back(node, pay_with_id(node, lost, "card"))
    node.expect("pay", "card", 2)
    restore(node)
    node.expect("pay", "card", 2)

    first, second = [pay_with_id(node, lost, "card") for lost in ["first", "second"]]
    require(second["degraded"] == [], "a payment that counts nowhere has a mark")
    charge_back(node, first)
    wait("the count has a mark", lambda: node.peek("pay", "card") == (3, ["windows_partial"]))
    accept_losses(node)
    node.expect("pay", "card", 3)

    # After this, only Valkey has the time of the resent payments.
    wait("the mark has left Valkey", lambda: not server.ask("keys vd{00}:*:cm").strip())
    command(node, "backup")
    restore(node)
    node.expect("pay", "card", 3)
    charge_back(node, second)
    wait("the count has a mark again", lambda: node.peek("pay", "card") == (4, ["windows_partial"]))


def check_import_after_acceptance(stack: ExitStack, program: Path) -> None:
    """An operator who has kept Valkey's counts can still empty Valkey, and complete the windows from a file."""
    server = Server(stack)
    node = start_with_store(stack, program, server)
    node.put_flow("pay", "30d")
    command(node, "backup")

    paid = datetime.now(UTC).isoformat()
    node.call("/v1/decisions/pay", {"as_of": paid, "input": {"card": "card"}})
    node.expect("pay", "card", 1)
    restore(node)
    node.expect("pay", "card", 1)

    server.ask("flushall")
    wait("the status names the remedy", lambda: "--complete-from" in node.warnings())

    words = ["import", "events", "lost.csv", "--flow", "pay", "--complete-from", "2000-01-01T00:00:00Z"]

    # The node refuses the file until it has seen that all lanes are empty.
    (node.folder / "lost.csv").write_text(f"id,time,card\nlost,{paid},card\n")
    wait("the import warns of a resend", lambda: "would count twice" in command(node, *words))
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
    """Replacing the restored node leaves no mark, and the others still detect a resend and the loss of its counts."""
    server = Server(stack)
    restored = start_with_store(stack, program, server)
    restored.put_flow("pay", "30d")
    command(restored, "backup")

    payment = {"as_of": datetime.now(UTC).isoformat(), "input": {"card": "card"}}
    restored.call("/v1/decisions/pay", payment)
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

    require("windows_partial" in nodes[2].call("/v1/decisions/pay", payment)["degraded"], "the resent one has no mark")
    wait("Valkey has the mark", lambda: server.ask("keys vd{00}:*:cm").strip())

    # The doubt outlasts the node that has raised it.
    command(nodes[0], "admin", "members", "retire", "4", "--why", "a check")
    nodes.pop().stop()
    wait("another node has the doubt", lambda: any("may repeat them" in node.warnings() for node in nodes))

    def accept_and_peek() -> bool:
        if list_open_losses(nodes[0]):
            accept_losses(nodes[0])
        return all(node.peek("pay", "card") == (2, []) for node in nodes)

    wait("the marks end", accept_and_peek)

    (nodes[0].folder / "lost.csv").write_text(f"id,time,card\nlost,{payment['as_of']},card\n")
    refusal = attempt_command(nodes[0], "import", "events", "lost.csv", "--flow", "pay").stderr
    require("could count twice" in refusal, f"the lost payment is imported: {refusal}")

    server.ask("flushall")
    wait("the status names the loss", lambda: "Valkey has lost them" in nodes[1].warnings())
    wait("the lower count has a mark", lambda: nodes[1].peek("pay", "card") == (1, ["windows_partial"]))


def check_second_restore(stack: ExitStack, program: Path) -> None:
    """The mark of a payment that counts twice outlasts a second restore, until an operator accepts it by itself."""
    server = Server(stack)
    node = start_with_store(stack, program, server)
    node.put_flow("pay", "30d")
    command(node, "backup")

    payment = {"as_of": datetime.now(UTC).isoformat(), "input": {"card": "card"}}
    node.call("/v1/decisions/pay", payment)
    restore(node)
    node.expect("pay", "card", 1)

    node.call("/v1/decisions/pay", payment)
    wait("Valkey has the mark", lambda: server.ask("keys vd{00}:*:cm").strip())

    # This backup knows neither the first restore nor the mark.
    restore(node)
    wait("the status names the doubt", lambda: "had a mark before a restore" in node.warnings())
    wait("the count has a mark", lambda: node.peek("pay", "card") == (2, ["windows_partial"]))

    accept_losses(node)
    node.expect("pay", "card", 2)
    wait("the mark has left Valkey", lambda: not server.ask("keys vd{00}:*:cm").strip())


def check_backfill_after_restore(stack: ExitStack, program: Path) -> None:
    """A window that is backfilled after a restore has a mark, which an operator can end."""
    node = start_with_store(stack, program, Server(stack))
    node.put_flow("pay", "30d")
    node.pay("pay", ["card"])
    command(node, "backup")
    restore(node)
    node.expect("pay", "card", 1)

    node.change_flow("pay", "29d")
    wait("the count has a mark", lambda: node.peek("pay", "card") == (1, ["windows_partial"]))
    accept_losses(node)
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
