"""The writers of one catalogue: a git pipeline, analysts with the API, and a cron job."""

import re
import shutil
import subprocess
import tempfile
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .cluster import Node
from .common import DAY, Json, Mismatch, eventually, expect, expect_text, to_text
from .events import change
from .firm import Firm
from .policy import DECLARED_LISTS, check_policy, find_rule

CATALOGUE = Path(__file__).with_name("catalogue")
# Enough for the size from which the history stores an edition as a difference.
SANCTIONED_NAMES = 400
BLOCK_DAYS = 30
EDIT_REASON = "a new limit"
# The code of a change whose object has changed since its author read it.
RACE = "VD0601"
# Each racing writer of a release can win once.
DEPLOY_TRIES = 6


def set_up(firm: Firm) -> None:
    shutil.copytree(CATALOGUE, firm.repository)
    git(firm, "init")
    commit(firm)
    deploy(firm)

    firm.ledger.sanctioned = [invent_name(firm) for _ in range(SANCTIONED_NAMES)]
    import_sanctions(firm)
    block_devices(firm)
    # Imports and blocks are no drift.
    firm.any_node().run("apply", firm.repository, "--dry-run", "--exit-code")

    edit_rules(firm)


def git(firm: Firm, *words: str) -> None:
    command = [shutil.which("git") or "git", "-c", "user.name=firm", "-c", "user.email=firm@example.com", *words]
    result = subprocess.run(command, cwd=firm.repository, env=firm.cluster.environment, capture_output=True, text=True)

    if result.returncode != 0:
        raise Mismatch(f"git {' '.join(words)}: {result.stderr}")


def commit(firm: Firm) -> None:
    git(firm, "add", ".")
    git(firm, "commit", "--message", "Change the catalogue")


def replace_in(file: Path, pattern: str, text: object) -> None:
    file.write_text(re.sub(pattern, str(text), file.read_text()))


def deploy(firm: Firm) -> str:
    """Merges a fresh clone, as a job of CI does. Only a race with an edit is a reason to try again."""
    with tempfile.TemporaryDirectory(dir=firm.cluster.folder) as clone:
        git(firm, "clone", ".", clone)

        for _ in range(DEPLOY_TRIES):
            result = firm.any_node().attempt("apply", clone, "--merge", "--prune", "--why", "the weekly release")
            if RACE not in result.stderr:
                break

    expect(f"the exit status of the merge ({result.stderr})", result.returncode, 0)
    return result.stdout + result.stderr


def release(firm: Firm) -> None:
    """Deploys a commit while cron imports, and while an analyst edits the same rule set and lists."""
    ledger = firm.ledger
    number = firm.report.events[release.__name__] + 1
    ledger.spend_limit = firm.random.randrange(700, 1_200)
    replace_in(firm.repository / "rules/desk.yaml", r"(?<=\+ amount > )\d+", ledger.spend_limit)

    # A new purpose makes the merge write the declared lists too.
    ledger.purpose = f"Release {number}."
    for name in DECLARED_LISTS:
        replace_in(firm.repository / f"lists/{name}.yaml", r"Release \d+\.", ledger.purpose)

    ledger.watched_merchants -= {f"git-{number - 1}"}
    ledger.watched_merchants.add(f"git-{number}")
    (firm.repository / "lists/watched_merchants.csv").write_text(f"value\ngit-{number}\n")
    commit(firm)

    edition = publish_edition(firm)
    with ThreadPoolExecutor() as pool:
        merging = pool.submit(deploy, firm)
        importing = pool.submit(eventually, lambda: import_edition(firm.any_node(), edition))
        edit_rules(firm)
        block_devices(firm)

    importing.result()
    expect_text("the notes of a merge", merging.result(), "new_device", "list sanctions keeps")
    firm.cluster.wait_for_change()
    check_policy(firm.any_node(), ledger)


def invent_name(firm: Firm) -> str:
    syllables = [firm.random.choice("bdfgklmnprstvz") + firm.random.choice("aeiou") for _ in range(8)]
    return f"{''.join(syllables[:4])} {''.join(syllables[4:])}".title()


def format_entry(name: str, born_in_japan: str | None) -> str:
    """Each entry has a birth and a country, without which no name in another script is ever cleared."""
    first, last = name.split()
    country = "Japan" if born_in_japan else "Peru"

    return (
        f"<INDIVIDUAL><REFERENCE_NUMBER>{first}-{last}</REFERENCE_NUMBER>"
        f"<FIRST_NAME>{first}</FIRST_NAME><SECOND_NAME>{last}</SECOND_NAME>"
        f"<NATIONALITY><VALUE>{country}</VALUE></NATIONALITY><INDIVIDUAL_DATE_OF_BIRTH>"
        f"<DATE>{born_in_japan or '1950-01-01'}</DATE></INDIVIDUAL_DATE_OF_BIRTH></INDIVIDUAL>\n"
    )


def write_edition(firm: Firm, names: list[str], at: int) -> Path:
    """Writes a sanctions list in the UN's format."""
    entries = "".join(format_entry(name, firm.ledger.japanese_births.get(name)) for name in names)
    file = firm.cluster.folder / "consolidated.xml"
    file.write_text(
        f'<CONSOLIDATED_LIST dateGenerated="{to_text(at)}"><INDIVIDUALS>{entries}</INDIVIDUALS></CONSOLIDATED_LIST>\n'
    )
    return file


def publish_edition(firm: Firm) -> Path:
    """Lists one person and delists another. The next two payments go to them. It also lists the due owners."""
    names = firm.ledger.sanctioned
    names += firm.ledger.awaiting_listing
    firm.ledger.awaiting_listing.clear()

    names.append(invent_name(firm))
    firm.beneficiaries = [names[-1], names.pop(0)]

    return write_edition(firm, names, firm.clock.now())


def import_edition(node: Node, file: Path) -> None:
    node.run("import", "sanctions", file, "--list", "sanctions", "--max-age", "14d")


def import_sanctions(firm: Firm) -> None:
    import_edition(firm.any_node(), publish_edition(firm))
    firm.cluster.wait_for_change()


def edit_rule(firm: Firm, rule: str, **fields: Json) -> None:
    """Changes one rule as the console does: it reads the rule set, and expects that revision."""

    def edit() -> None:
        node = firm.any_node()
        present = node.get("/v1/objects/rule_set/desk")
        find_rule(present["body"], rule).update(fields)

        put = {"kind": "rule_set", "name": "desk", "op": "put", "body": present["body"]}
        changes = [{**put, "expected_revision": present["revision"]}]
        node.post("/v1/changes", {"request_id": uuid.uuid4().hex, "why": EDIT_REASON, "changes": changes})

    eventually(edit)
    firm.cluster.wait_for_change()


def set_device_limit(firm: Firm, limit: int) -> None:
    edit_rule(firm, "new_device", when=f"device_age_days < 7 && amount > {limit}")
    firm.ledger.new_device_limit = limit


def edit_rules(firm: Firm) -> None:
    # An odd limit always differs from the folder's.
    firm.intended_limit = firm.random.randrange(151, 350, 2)
    set_device_limit(firm, firm.intended_limit)

    merchant = invent_name(firm)
    change(firm, "list", "watched_merchants", "patch", {"add": [{"value": merchant}]})
    firm.ledger.watched_merchants.add(merchant)


def block_devices(firm: Firm) -> None:
    """Blocks the devices of the frauds that have become known, and one that a bank has reported."""
    until = (firm.clock.now() // DAY + BLOCK_DAYS) * DAY
    devices = [*sorted(firm.suspect_devices), f"reported-{len(firm.ledger.blocked_until)}"]
    firm.suspect_devices.clear()

    entries = [{"value": device, "expires": to_text(until)} for device in devices]
    change(firm, "list", "blocked_devices", "patch", {"add": entries})
    firm.ledger.blocked_until.update(dict.fromkeys(devices, until))
    for device in devices:
        firm.ledger.block_periods.setdefault(device, []).append(range(firm.clock.now(), until))
