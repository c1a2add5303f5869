"""The team's mistakes, and their corrections: rollbacks, a conflict, and bad editions."""

import json

from . import team
from .common import DAY, eventually, expect, expect_refusal, expect_text, to_text
from .events import change
from .firm import Firm
from .policy import check_policy, read_list, read_values

FAILED = 1
DIFFERS = 3


def read_revision(firm: Firm) -> int:
    return int(firm.any_node().get("/v1/status")["revision"])


def publish_mistake(firm: Firm) -> None:
    team.set_device_limit(firm, 1)


def undo_mistake(firm: Firm, *target: str) -> str:
    """Rolls back after cron and a reviewer have written. Returns what the command has printed."""
    team.import_sanctions(firm)
    team.block_devices(firm)

    node = firm.any_node()
    printed = node.transcript(0, "admin", "rollback", *target, "--why", "too many reviews")
    firm.ledger.new_device_limit = firm.intended_limit
    firm.cluster.wait_for_change()
    check_policy(node, firm.ledger)

    recent = firm.ledger.payments_since(firm.clock.now() - 7 * DAY)
    screened = [payment for payment in recent if "beneficiary_name" in payment.input and not payment.is_erased]
    expect("whether a recent payment was screened", bool(screened), True)
    for payment in screened:
        replay = node.post(f"/v1/decisions/{payment.decision_id}:replay", {})
        expect(f"the differences in the replay of {payment.request_id}", replay["differences"], [])

    return printed


def roll_back(firm: Firm) -> None:
    undo_mistake(firm, "--last")


def roll_back_everything(firm: Firm) -> None:
    revision = read_revision(firm)
    # The cluster refuses a rule that was rolled back, so each mistake has its own limit.
    team.set_device_limit(firm, 2)

    printed = undo_mistake(firm, f"--to={revision}")
    expect_text("the notes of a rollback", printed, "list sanctions keeps")


def roll_back_release(firm: Firm) -> None:
    """On-call undoes a bad commit. The next deployment must not bring it back."""
    rules = firm.repository / "rules/desk.yaml"
    team.replace_in(rules, r"(?<=\+ amount > )\d+", 1)
    team.commit(firm)
    team.deploy(firm)
    firm.cluster.wait_for_change()
    undo_mistake(firm, "--last")

    team.deploy(firm)
    firm.cluster.wait_for_change()
    check_policy(firm.any_node(), firm.ledger)

    team.git(firm, "revert", "--no-edit", "HEAD")
    team.deploy(firm)


def commit_conflict(firm: Firm) -> None:
    """CI reports the analysts' edits as drift, and refuses a commit that changes their rule."""
    node = firm.any_node()
    node.transcript(DIFFERS, "apply", firm.repository, "--merge", "--dry-run", "--exit-code")

    later = json.loads(node.run("apply", firm.repository, "--no-merge", "--dry-run", "--json")).get("later_changes", [])
    replaced = {(edit["object"], edit["author"]) for edit in later if not edit["kept"]}
    edited = {("rule_set/desk", "firm")}
    expect("the edits that --no-merge would replace", replaced, edited)

    team.replace_in(firm.repository / "rules/desk.yaml", r"(?<=&& amount > )\d+", 4_000)
    printed = node.transcript(DIFFERS, "apply", firm.repository, "--merge")
    expect_text("the conflict", printed, "new_device", "> 4000", f"> {firm.ledger.new_device_limit}", "firm")

    team.git(firm, "restore", ".")
    check_policy(node, firm.ledger)


def import_bad_editions(firm: Firm) -> None:
    """The cluster refuses an old file and an edition whose entries have expired. A person undoes a cut file."""
    node = firm.any_node()
    names = firm.ledger.sanctioned
    old_file = team.write_edition(firm, names[1:], firm.clock.now() - 5 * DAY)
    printed = node.transcript(FAILED, "import", "sanctions", old_file, "--list", "sanctions")
    expect_text("the refusal of an older edition", printed, "--allow-older")

    expired = read_list(node, "sanctions")
    for entry in expired["entries"]:
        entry["expires"] = to_text(firm.clock.now() - DAY)
    expect_refusal("an expired edition", lambda: change(firm, "list", "sanctions", "put", expired), "shrinks_to")
    check_policy(node, firm.ledger)

    revision = read_revision(firm)
    team.import_edition(node, team.write_edition(firm, names[:-1], firm.clock.now()))
    expect("whether the cut edition has the last name", names[-1] in read_values(node, "sanctions"), False)

    [entry] = node.get("/v1/history", kind="list", name="sanctions", limit=1)["entries"]
    expect("whether the history shows an import as a whole list", bool(entry["after"].get("body")), True)

    node.admin("rollback", f"--to={revision}", "--object=list/sanctions", "--why", "the file was cut")
    firm.cluster.wait_for_change()
    check_policy(node, firm.ledger)


def outdate_test(firm: Firm) -> None:
    """The next edition delists a person whom a rule's test names. It arrives, and raises an alert."""

    def expect_alert(should_fire: bool) -> None:
        names = [alert["name"] for alert in firm.any_node().get("/v1/alerts")["alerts"]]
        expect("whether tests_failing fires", "tests_failing" in names, should_fire)

    test = {"given": {"beneficiary_name": firm.ledger.sanctioned[0]}, "expect": {"hit": True}}
    team.edit_rule(firm, "sanctioned", tests=[test])
    team.import_sanctions(firm)
    eventually(lambda: expect_alert(True))

    team.edit_rule(firm, "sanctioned", tests=[])
    eventually(lambda: expect_alert(False))
    check_policy(firm.any_node(), firm.ledger)
