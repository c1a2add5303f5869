"""The firm's merchants. Whoever would get a hit as an applicant must have that hit on file by the next day."""

from . import team
from .cluster import Node
from .common import DAY, Json, eventually, expect, to_text
from .firm import Firm
from .ledger import Ledger, Merchant

FLOW = "onboarding"
# The rule screens only the larger volume.
SMALL = 10
LARGE = 10_000
HAN_NAME = "霧森太郎"
SHARED_IBAN = "DE89370400440532013000"
TERMINATED = "terminated-shop"
BANNED = "banned-shop"
BANNED_IBAN = "GB29NWBK60161331926819"
DORMANT = "dormant-shop"
REASONS = {"open": "unclear", "dismissed": "legitimate", "confirmed": "fraud"}


def apply(firm: Firm, unit: str, **fields: Json) -> None:
    response = firm.any_node().post(f"/v1/decisions/{FLOW}", {"input": {"merchant": unit, "volume": LARGE, **fields}})
    expect(f"the outcome of the merchant {unit}", response["outcome"], "approve")


def try_applicant(node: Node, **fields: Json) -> str:
    request = {"input": {"merchant": "applicant", "volume": LARGE, **fields}, "test": True}
    return str(node.post(f"/v1/decisions/{FLOW}", request)["outcome"])


def read_file(node: Node, unit: str) -> Json:
    return node.post(f"/v1/screenings/{FLOW}/file", {"unit": unit})


def onboard(firm: Firm, unit: str, owner: Json = None, **fields: Json) -> Merchant:
    owner = owner or {"name": team.invent_name(firm)}
    apply(firm, unit, parties=[owner], **fields)

    merchant = Merchant(unit, owner, listed_as=owner["name"], iban=fields.get("iban"))
    firm.ledger.merchants[unit] = merchant
    return merchant


def onboard_merchants(firm: Firm) -> None:
    """Approves five merchants. The owner of one is listed already, and the next edition lists three more."""
    ledger = firm.ledger
    number = len(ledger.merchants)

    onboard(firm, f"honest-{number}")
    onboard(firm, f"approved-though-listed-{number}", {"name": ledger.sanctioned[-1]}, volume=SMALL)
    plain = onboard(firm, f"listed-later-{number}")

    absent = onboard(firm, f"absent-parties-{number}")
    apply(firm, absent.unit)

    # Only the birth and the country connect this owner to the entry. Births are years apart, so none is near.
    born = to_text(number * 150 * DAY)[:10]
    foreign = onboard(firm, f"other-script-{number}", {"name": HAN_NAME, "born": born, "country": "JP"})
    foreign.listed_as = team.invent_name(firm)
    ledger.japanese_births[foreign.listed_as] = born

    ledger.awaiting_listing += [merchant.listed_as for merchant in (plain, absent, foreign)]


def onboard_dormant(firm: Firm) -> None:
    onboard(firm, DORMANT)
    apply(firm, DORMANT)


def list_dormant(firm: Firm) -> None:
    """Lists an owner whom only a record beyond the retention names, which is not the merchant's newest."""
    firm.ledger.awaiting_listing.append(firm.ledger.merchants[DORMANT].listed_as)
    team.import_sanctions(firm)

    review_hits(firm)
    check_files(firm.any_node(), firm.ledger)


def ban_merchant(firm: Firm) -> None:
    """Terminates a merchant for good, so that each later event and restore meets a termination."""
    terminate(firm, onboard(firm, BANNED, iban=BANNED_IBAN))


def terminate(firm: Firm, merchant: Merchant) -> None:
    firm.any_node().run("screening", "terminate", FLOW, merchant.unit, "--for=3650d")
    merchant.is_terminated = True
    firm.cluster.wait_for_change()
    check_return(firm.any_node(), merchant, "decline")


def terminate_merchant(firm: Firm) -> None:
    """Terminates a merchant without a case. Another one has its IBAN, and the next edition lists its owner."""
    merchant = onboard(firm, TERMINATED, iban=SHARED_IBAN)
    linked = onboard(firm, "linked-shop", iban="de89 3704 0044 0532 0130 00")

    terminate(firm, merchant)
    node = firm.any_node()

    def find_case() -> int:
        cases = read_file(node, linked.unit)["cases"]
        expect("the number of the linked merchant's cases", len(cases), 1)
        return int(cases[0])

    resolve(node, eventually(find_case), {"reason": "legitimate"})
    firm.ledger.awaiting_listing.append(merchant.listed_as)


def reinstate_merchant(firm: Firm) -> None:
    """The termination has outlasted a rollback and a release. The hit of the time between is due now."""
    merchant = firm.ledger.merchants[TERMINATED]
    check_file(firm.any_node(), firm.ledger, merchant)

    firm.any_node().run("screening", "reinstate", FLOW, TERMINATED)
    merchant.is_terminated = False
    firm.cluster.wait_for_change()
    check_return(firm.any_node(), merchant, "approve")


def check_return(node: Node, merchant: Merchant, outcome: str) -> None:
    expect("an applicant with the terminated IBAN", try_applicant(node, iban=merchant.iban), outcome)
    expect(
        "an applicant with the terminated owner", try_applicant(node, parties=[merchant.owner], volume=SMALL), outcome
    )


def resolve(node: Node, case: int, review: Json) -> None:
    node.post(f"/v1/cases/{case}:take", {})
    node.post(f"/v1/cases/{case}:resolve", review)


def read_open_cases(node: Node) -> list[int]:
    return sorted(case["id"] for case in node.read_pages("/v1/cases", "cases", queue="merchants"))


def review_hits(firm: Firm) -> None:
    """Each new hit is on file with a case, and no other case is open. A reviewer then resolves them."""
    ledger = firm.ledger
    node = firm.any_node()
    due = [merchant for merchant in ledger.merchants.values() if ledger.has_hit(merchant) and not merchant.reviewed_as]

    def find_hits() -> list[Json]:
        hits = [hit for merchant in due for hit in check_file(node, ledger, merchant)]
        expect("the open cases of merchants", read_open_cases(node), sorted(hit["case"] for hit in hits))
        return hits

    for merchant, found in zip(due, eventually(find_hits), strict=True):
        # The states take turns, so that a short calendar has each.
        reviewed = sum(other.reviewed_as is not None for other in ledger.merchants.values())
        state = list(REASONS)[reviewed % len(REASONS)]

        review: Json = {"reason": REASONS[state]}
        if state == "dismissed":
            review["dismiss"] = [{"party": 0, "entry_id": found["hit"]["entry_id"]}]

        resolve(node, found["case"], review)
        merchant.reviewed_as = state


def check_files(node: Node, ledger: Ledger) -> None:
    """The newest screening has ended, and has opened no second case for a hit. Each file equals the ledger."""

    def check() -> None:
        report = node.get(f"/v1/screenings/{FLOW}")["screenings"][0]
        expect(f"whether the screening has ended ({report['problems']})", report["finished_at"] is not None, True)
        expect(f"the open cases of merchants at {node.name}", read_open_cases(node), [])

        for merchant in ledger.merchants.values():
            check_file(node, ledger, merchant)

    eventually(check)


def check_ban(node: Node, ledger: Ledger) -> None:
    """A termination holds even if the merchant's records are lost."""
    eventually(lambda: expect("the status of the banned merchant", read_file(node, BANNED)["status"], "terminated"))
    check_return(node, ledger.merchants[BANNED], "decline")


def check_file(node: Node, ledger: Ledger, merchant: Merchant) -> list[Json]:
    """Compares a merchant's file with the ledger and with an applicant, and returns its current hits."""
    what = f"the file of {merchant.unit} at {node.name}"
    file = read_file(node, merchant.unit)
    expect(f"{what}, parties", [known["value"] for known in file["parties"]], [[merchant.owner]])
    expect(f"{what}, is terminated", file["status"] == "terminated", merchant.is_terminated)
    if merchant.is_terminated:
        check_return(node, merchant, "decline")
        return []

    has_hit = ledger.has_hit(merchant)
    outcome = try_applicant(node, parties=[merchant.owner])
    expect(f"an applicant with the owner of {merchant.unit}", outcome, "review" if has_hit else "approve")

    # A file computes its hits when somebody reads it. Only a case proves that monitoring has found one.
    hits = [hit for hit in file["hits"] if hit["current"]]
    found = [(hit["hit"]["entry_id"], hit["state"], hit["case"] is not None) for hit in hits]

    entry_id = merchant.listed_as.replace(" ", "-")
    expected = [(entry_id, merchant.reviewed_as or "open", True)] if has_hit else []
    expect(f"{what}, hits with their state and whether they have a case", found, expected)
    return hits
