"""The comparison of the cluster's rules and lists with what each of their writers has last written."""

from .cluster import Node
from .common import Json, eventually, expect, expect_text, from_text
from .ledger import Ledger

DECLARED_LISTS = ("sanctions", "blocked_devices", "fraud_accounts")


def read_list(node: Node, name: str) -> Json:
    return node.get(f"/v1/objects/list/{name}")["body"]


def read_values(node: Node, name: str) -> set[str]:
    return {entry["value"] for entry in read_list(node, name)["entries"]}


def find_rule(rule_set: Json, name: str) -> Json:
    found = [rule for rule in rule_set["rules"] if rule["id"] == name]
    expect(f"the number of rules {name}", len(found), 1)
    return found[0]


def read_limit(node: Node, rule: str) -> int:
    condition = find_rule(node.get("/v1/objects/rule_set/desk")["body"], rule)["when"]
    return int(condition.split()[-1])


def check_policy(node: Node, ledger: Ledger) -> None:
    """The cluster has the last change of git and of the analysts, in the objects that they share."""
    expect("the limit from git", read_limit(node, "daily_spend"), ledger.spend_limit)
    expect("the analysts' limit", read_limit(node, "new_device"), ledger.new_device_limit)
    expect("the watched merchants", read_values(node, "watched_merchants"), ledger.watched_merchants)

    for name in DECLARED_LISTS:
        expect(f"the purpose of the list {name}", read_list(node, name).get("purpose"), ledger.purpose)
    check_facts(node, ledger)


def check_facts(node: Node, ledger: Ledger) -> None:
    """The declared lists have exactly the entries of their publisher and their reviewers."""
    wrong_names = read_values(node, "sanctions") ^ set(ledger.sanctioned)
    expect("the names in which the sanctions list differs from its last edition", wrong_names, set())

    blocks = read_list(node, "blocked_devices")["entries"]
    ends = {entry["value"]: from_text(entry["expires"]) for entry in blocks}
    now = node.cluster.clock.now()
    active = {device: until for device, until in ledger.blocked_until.items() if until > now}
    expect("the ends of the blocks", ends, active)

    signatures = {(entry.get("qualifiers", {}).get("author"), entry.get("comment")) for entry in blocks}
    expect("the authors and reasons of the blocks", signatures, {("firm", "the risk desk") for _ in active})

    check_card_blocks(node, ledger)
    eventually(lambda: check_listed_cases(node, ledger))


def check_card_blocks(node: Node, ledger: Ledger) -> None:
    """The list of stolen cards has each block that has not ended, and no card in clear."""
    entries = read_list(node, "stolen_cards")["entries"]
    expect("the cards in clear", [entry for entry in entries if not entry["value"].startswith("hash:")], [])

    now = node.cluster.clock.now()
    ends = sorted(from_text(entry["expires"]) for entry in entries)
    active = sorted(end for end in ledger.card_blocks if end > now)
    expect("the ends of the blocks of cards", [end for end in ends if end > now], active)


def check_listed_cases(node: Node, ledger: Ledger) -> None:
    entries = read_list(node, "fraud_accounts")["entries"]
    cases = [int(entry.get("qualifiers", {}).get("case", 0)) for entry in entries]
    expect("the cases that have listed their account", sorted(cases), sorted(ledger.listing_cases.values()))

    for entry in entries:
        expect(f"the author of {entry}", entry["qualifiers"].get("author"), "firm")
        expect(f"whether {entry} ends", "expires" in entry, True)
        expect_text(f"the reason of {entry}", entry.get("comment", ""), "fraud")
