"""Restores from production's own store: into staging, as a drill, and after a disaster."""

import base64
import contextlib
import copy
import os
import secrets
import shutil
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

from . import checks, merchants, team
from .cluster import Node
from .common import Json, eventually, expect, expect_refusal, expect_text
from .events import choose_account
from .firm import Firm
from .policy import check_facts, check_policy, read_limit
from .quiet import accept_losses, check_quiet

# With one backup, a rotation would reach production's at once.
KEEP_ONE = "backup.keep = 1\n"
WEBHOOK = """\
alerts.allow_hosts = ["127.0.0.1"]
alerts.allow_networks = ["127.0.0.1/32"]
alerts.targets = [{{ name = "shop", url = "http://127.0.0.1:{port}/", secret = "whsec_{secret}" }}]
"""


@contextlib.contextmanager
def receive_webhooks(bodies: list[bytes]) -> Iterator[str]:
    """Collects webhooks, and yields the settings of their target."""

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response_only(204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Receiver) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield WEBHOOK.format(port=server.server_port, secret=base64.b64encode(secrets.token_bytes(32)).decode())
        finally:
            server.shutdown()


def read_cluster_id(node: Node) -> str:
    return str(node.get("/v1/status")["cluster"]["cluster_id"])


def back_up(node: Node) -> None:
    """Makes a backup, after any scheduled job."""
    eventually(lambda: node.run("backup"))


def list_backups(firm: Firm) -> set[str]:
    return {manifest.parent.name for manifest in firm.cluster.store.glob("backups/*/manifest.json")}


def restore(firm: Firm, name: str, settings: str, *options: str) -> Node:
    node = firm.cluster.add_spare(name)
    node.configure([node], firm.cluster.store, KEEP_ONE)
    node.run("restore", "--config", "node.toml", *options)
    # Beside a running cluster, a plain restore refuses settings with webhooks.
    with (node.folder / "node.toml").open("a") as file:
        file.write(settings)
    node.start()
    node.wait_ready()

    # A restored cluster cannot know that nothing was decided after the backup, so it names a loss.
    accept_losses(node)
    check_policy(node, firm.ledger)
    check_quiet([node])
    return node


def check_records(firm: Firm, node: Node) -> None:
    checks.check_counts(node, firm.ledger)
    checks.check_erased(node, firm.ledger)
    merchants.check_files(node, firm.ledger)


def restore_beside_production(firm: Firm) -> None:
    """Staging erases a customer and rotates its backups. A drill must then still find that customer."""
    account, count = choose_account(firm)
    webhooks: list[bytes] = []

    with receive_webhooks(webhooks) as settings:
        run_staging(firm, settings, account)
        expect("whether a plain restore sends webhooks", bool(webhooks), True)

        webhooks.clear()
        run_drill(firm, settings, account, count)
        expect("the webhooks of a drill", webhooks, [])

    check_quiet(firm.cluster.nodes)


def run_staging(firm: Firm, settings: str, account: str) -> None:
    production = firm.any_node()
    production_id = read_cluster_id(production)
    back_up(production)
    backups = list_backups(firm)

    staging = restore(firm, "staging", settings)
    check_records(firm, staging)
    staging_id = read_cluster_id(staging)
    staging.run("admin", "alerts", "test")
    staging.request("DELETE", f"/v1/units/{account}")
    back_up(staging)
    back_up(staging)
    expect("the backups of production that staging has deleted", backups - list_backups(firm), set())
    expect("whether staging has a backup in the same store", bool(list_backups(firm) - backups), True)

    def check_waiting() -> None:
        others: Json = staging.get("/v1/admin/backups")["others"]
        found = [[other[name] for name in ("cluster_id", "backups", "erasures", "may_run")] for other in others]
        expect("what waits for an adoption", found, [[production_id, len(backups), 1, True]])
        expect_text("staging's doctor", staging.attempt("doctor").stdout, production_id, "erasure")

    eventually(check_waiting)
    expect_refusal("the adoption of a running cluster", lambda: staging.run("backup", "--adopt"), "--force")

    replace_configuration(firm, staging)
    staging.stop()

    # Otherwise staging's backups would keep expired records in the archive.
    eventually(lambda: production.run("backup", "--adopt", staging_id, "--force"))


def replace_configuration(firm: Firm, staging: Node) -> None:
    """Runs the commands that replace everything. None may lose the entries of a publisher or of people."""
    folder = staging.folder / "catalogue"
    staging.run("export", folder)
    for kind in ("rules", "lists"):
        shutil.copytree(team.CATALOGUE / kind, folder / kind, dirs_exist_ok=True)
    for file in folder.glob("lists/fraud_accounts.*"):
        file.unlink()
    (folder / "queues/payments.yaml").write_text("queue: payments\n")

    expect("whether a case has listed an account", bool(firm.ledger.listing_cases), True)
    printed = staging.transcript(0, "apply", folder, "--no-merge", "--prune")
    expect_text("the notes of --prune", printed, "fraud_accounts")
    is_replaced = read_limit(staging, "new_device") != firm.ledger.new_device_limit
    expect("whether a plain apply replaces the analysts' rule", is_replaced, True)

    # The entries of a deleted list come back with it.
    shutil.copytree(team.CATALOGUE / "lists", folder / "lists", dirs_exist_ok=True)
    staging.run("apply", folder, "--no-merge")
    check_facts(staging, firm.ledger)

    # Production's lists move on, and a promotion must bring only its rules.
    before = copy.copy(firm.ledger)
    before.sanctioned = list(before.sanctioned)
    before.blocked_until = dict(before.blocked_until)
    team.import_sanctions(firm)
    team.block_devices(firm)

    (staging.folder / "api-key").write_text(firm.cluster.key)
    staging.run("apply", f"--from=http://127.0.0.1:{firm.any_node().port}", "--from-key=api-key", "--yes")
    check_policy(staging, before)


def run_drill(firm: Firm, settings: str, account: str, count: int) -> None:
    back_up(firm.any_node())
    backups = list_backups(firm)

    drill = restore(firm, "drill", settings, "--drill")
    check_records(firm, drill)
    found = drill.get("/v1/decisions", scope="cluster", unit=account, limit=count)["decisions"]
    expect(f"the restored decisions of {account}, which only staging has erased", len(found), count)

    drill_id = read_cluster_id(drill)
    drill.attempt("admin", "alerts", "test")
    drill.request("DELETE", f"/v1/units/{account}")
    expect_refusal("a backup of a drill", lambda: drill.run("backup"), "drill")
    drill.stop()

    expect("the backups after a drill", list_backups(firm), backups)
    names = [name for _, folders, files in os.walk(firm.cluster.store) for name in folders + files]
    expect("the files of a drill in the store", [name for name in names if drill_id in name], [])


def restore_after_disaster(firm: Firm) -> None:
    """All nodes are lost. The new cluster has working backups at once, and rotates the old ones once adopted."""
    back_up(firm.any_node())
    for node in firm.cluster.nodes:
        node.stop()
    backups = list_backups(firm)

    successor = restore(firm, "successor", "")
    merchants.check_ban(successor, firm.ledger)
    back_up(successor)
    eventually(lambda: successor.run("backup", "--verify"))
    expect("the old backups that went without an adoption", backups - list_backups(firm), set())
    eventually(lambda: expect_text("the doctor after a disaster", successor.attempt("doctor").stdout, "--adopt"))

    eventually(lambda: successor.run("backup", "--adopt"))
    back_up(successor)
    expect("the old backups after an adoption and a rotation", backups & list_backups(firm), set())
    successor.stop()
