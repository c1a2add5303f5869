"""The work of the firm's cron jobs, its git pipeline, its analysts and its operators."""

import contextlib
import re
import shutil
import uuid
from collections import Counter
from pathlib import Path

from . import checks
from .cluster import Node
from .common import DAY, Json, eventually, expect, to_text
from .firm import Firm

CATALOGUE = Path(__file__).with_name("catalogue")
SANCTIONED_NAMES = 200
BLOCK_DAYS = 30


def set_up(firm: Firm) -> None:
    """Installs the catalogue. Git, cron and the analysts each own different objects."""
    firm.ledger.sanctioned = [invent_name(firm) for _ in range(SANCTIONED_NAMES)]
    import_sanctions(firm)
    change(firm, "list", "blocked_devices", "put", {"entries": []})

    # The flow needs the analysts' rule set, so only its first version comes from the folder.
    folder = firm.cluster.folder / "catalogue"
    shutil.copytree(CATALOGUE, folder)
    desk = folder / "rules/desk.yaml"
    desk.write_text("rule_set: desk\nflow: payment\nrules: []\n")
    apply_folder(firm)
    desk.unlink()

    edit_rules(firm)


def change(firm: Firm, kind: str, name: str, operation: str, body: Json) -> None:
    changes = [{"kind": kind, "name": name, "op": operation, "body": body}]
    firm.any_node().post("/v1/changes", {"request_id": uuid.uuid4().hex, "why": "the risk desk", "changes": changes})
    firm.cluster.wait_for_change()


def invent_name(firm: Firm) -> str:
    syllables = [firm.random.choice("bdfgklmnprstvz") + firm.random.choice("aeiou") for _ in range(8)]
    return f"{''.join(syllables[:4])} {''.join(syllables[4:])}".title()


def import_sanctions(firm: Firm) -> None:
    """Lists one person and delists another, in the UN's format. The next two payments go to them."""
    names = firm.ledger.sanctioned
    names.append(invent_name(firm))
    firm.beneficiaries = [names[-1], names.pop(0)]

    entries = "".join(
        f"<INDIVIDUAL><REFERENCE_NUMBER>{first}-{last}</REFERENCE_NUMBER>"
        f"<FIRST_NAME>{first}</FIRST_NAME><SECOND_NAME>{last}</SECOND_NAME></INDIVIDUAL>\n"
        for first, last in map(str.split, names)
    )
    file = firm.cluster.folder / "consolidated.xml"
    file.write_text(
        f'<CONSOLIDATED_LIST dateGenerated="{to_text(firm.clock.now())}">'
        f"<INDIVIDUALS>{entries}</INDIVIDUALS></CONSOLIDATED_LIST>\n"
    )

    firm.any_node().run("import", "sanctions", file, "--list", "sanctions", "--max-age", "14d")
    firm.cluster.wait_for_change()


def apply_folder(firm: Firm) -> None:
    firm.ledger.spend_limit = firm.random.randrange(700, 1_200)

    folder = firm.cluster.folder / "catalogue"
    rules = folder / "rules/baseline.yaml"
    rules.write_text(re.sub(r"(?<=\+ amount > )\d+", str(firm.ledger.spend_limit), rules.read_text()))

    firm.any_node().run("apply", folder, "--why", "the weekly release")
    firm.cluster.wait_for_change()


def put_desk_rules(firm: Firm, new_device_limit: int) -> None:
    firm.ledger.new_device_limit = new_device_limit
    rules = [
        ("sanctioned", 'has(beneficiary_name) && name_match("sanctions", beneficiary_name) >= 0.95', "block"),
        ("blocked_device", 'listed("blocked_devices", device_id)', "block"),
        ("new_device", f"device_age_days < 7 && amount > {new_device_limit}", "review"),
    ]

    body = [{"id": name, "when": condition, "then": {"outcome": outcome}} for name, condition, outcome in rules]
    change(firm, "rule_set", "desk", "put", {"rule_set": "desk", "flow": "payment", "rules": body})


def edit_rules(firm: Firm) -> None:
    firm.intended_limit = firm.random.randrange(150, 350)
    put_desk_rules(firm, firm.intended_limit)


def publish_mistake(firm: Firm) -> None:
    put_desk_rules(firm, 1)


def roll_back(firm: Firm) -> None:
    firm.any_node().admin("rollback", "--last", "--why", "too many reviews")
    firm.ledger.new_device_limit = firm.intended_limit
    firm.cluster.wait_for_change()


def block_devices(firm: Firm) -> None:
    """Blocks the devices of the frauds that have become known."""
    until = (firm.clock.now() // DAY + BLOCK_DAYS) * DAY
    devices = sorted(firm.suspect_devices)
    firm.suspect_devices.clear()

    if devices:
        entries = [{"value": device, "expires": to_text(until)} for device in devices]
        change(firm, "list", "blocked_devices", "patch", {"add": entries})
        firm.ledger.blocked_until.update(dict.fromkeys(devices, until))


def stop_safely(node: Node) -> None:
    eventually(lambda: node.admin("safe-to-stop", node.peer_address))
    node.stop()


def restart_nodes(firm: Firm) -> None:
    for node in firm.cluster.nodes:
        stop_safely(node)
        node.start()
        node.wait_ready()


def replace_volume(firm: Firm) -> None:
    node = firm.random.choice(firm.cluster.nodes)
    stop_safely(node)
    shutil.rmtree(node.folder / "data")

    node.start()
    node.wait_ready()
    checks.check_counts(node, firm.ledger)


def erase_account(firm: Firm) -> None:
    """Erases the most active account of the last week that awaits no chargeback."""
    waiting = {payment.account for payment in firm.ledger.awaiting_chargeback}
    recent = firm.ledger.payments_since(firm.clock.now() - 7 * DAY)
    activity = Counter(payment.account for payment in recent if payment.account and payment.account not in waiting)
    [(account, count)] = activity.most_common(1)

    found = firm.any_node().get("/v1/decisions", scope="cluster", unit=account, limit=count)
    expect(f"the recent decisions of {account} before its erasure", len(found["decisions"]), count)

    firm.any_node().request("DELETE", f"/v1/units/{account}")
    for payment in firm.ledger.payments_since(0):
        payment.is_erased |= payment.account == account

    for node in firm.cluster.nodes:
        checks.check_erased(node, firm.ledger)


def drill_restore(firm: Firm) -> None:
    cluster = firm.cluster
    eventually(lambda: firm.any_node().run("backup"))

    # A restored cluster takes over its store, so the drill gets a copy.
    store = cluster.folder / "drill-store"
    shutil.copytree(cluster.store, store, copy_function=copy_if_present)

    spare = cluster.spare
    spare.configure([spare], store)
    spare.run("restore", "--config", "node.toml")
    spare.start()
    spare.wait_ready()

    # A restored cluster cannot know that nothing was decided after the backup, so it names a loss.
    eventually(lambda: expect("whether a loss is named", bool(spare.get("/v1/admin/losses")["losses"]), True))
    spare.admin("losses", "accept", "--why", "a drill")

    checks.check_counts(spare, firm.ledger)
    checks.check_erased(spare, firm.ledger)
    spare.stop()


def copy_if_present(source: str, target: str) -> None:
    """Copies a file, unless the running cluster has just deleted it."""
    with contextlib.suppress(FileNotFoundError):
        shutil.copy2(source, target)
