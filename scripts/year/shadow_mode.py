"""The launch of a second flow: it runs in shadow mode first, and then goes live."""

import uuid
from collections import Counter

from .common import Json, eventually, expect
from .events import change
from .firm import Firm

NAME = "payout"
PAYOUTS = 100
REVIEW_FROM = 96
BLOCK_FROM = 99
FLOW = {
    "flow": NAME,
    "raw_rows": {"ignore": ["Status"]},
    "fields": {"amount": {"type": "decimal", "column": "Amount"}},
    "review": {"queue": NAME},
}
RULES = [
    {"id": "large", "when": f"amount >= {REVIEW_FROM}", "then": {"outcome": "review"}},
    {"id": "huge", "when": f"amount >= {BLOCK_FROM}", "then": {"outcome": "block"}},
]


def launch_payouts(firm: Firm) -> None:
    # This queue takes approvals too, so only the mode keeps it empty.
    change(firm, "queue", NAME, "put", {"queue": NAME, "outcomes": ["approve", "review"]})
    change(firm, "flow", NAME, "put", {**FLOW, "mode": "shadow"})
    change(firm, "rule_set", NAME, "put", {"rule_set": NAME, "flow": NAME, "rules": RULES}, accept=["unused"])
    expect("the warnings for a flow that stays in shadow mode", set_mode(firm, "shadow"), [])
    expect("the readiness without traffic", read_readiness(firm)["ready"], False)

    for amount in range(PAYOUTS):
        response = pay_out(firm, amount)
        found = [response.get(name) for name in ("outcome", "enforced", "shadow_outcome")]
        expect(f"the payout of {amount} in shadow mode", found, ["approve", False, live_outcome(amount)])
    eventually(lambda: check_readiness(firm))

    expect("the warnings for going live", set_mode(firm, "live"), [])
    response = pay_out(firm, REVIEW_FROM)
    expect("the first live payout", [response["outcome"], response.get("enforced")], ["review", None])
    resolve_only_case(firm, response["decision_id"])

    warnings = set_mode(firm, "shadow")
    expect("whether the way back names the blocking rule", ["huge" in warning for warning in warnings], [True])


def live_outcome(amount: int) -> str:
    if amount >= BLOCK_FROM:
        return "block"
    return "review" if amount >= REVIEW_FROM else "approve"


def pay_out(firm: Firm, amount: int) -> Json:
    return firm.any_node().post(f"/v1/decisions/{NAME}", {"input": {"Amount": f"${amount}.00", "Status": "new"}})


def set_mode(firm: Firm, mode: str) -> list[str]:
    """Returns the warnings about shadow mode."""
    put = {"kind": "flow", "name": NAME, "op": "put", "body": {**FLOW, "rules": [NAME], "mode": mode}}
    response = firm.any_node().post("/v1/changes", {"request_id": uuid.uuid4().hex, "why": mode, "changes": [put]})
    firm.cluster.wait_for_change()
    return [finding["message"] for finding in response.get("findings", []) if finding["finding"] == "shadow_mode"]


def read_readiness(firm: Firm) -> Json:
    return firm.any_node().get(f"/v1/flows/{NAME}/readiness")


def check_readiness(firm: Firm) -> None:
    report = read_readiness(firm)
    counts = {row["outcome"]: row["payments"]["all"]["count"] for row in report["outcomes"]}

    expect("the outcomes that payouts would have had", counts, dict(Counter(map(live_outcome, range(PAYOUTS)))))
    expect(f"the readiness by {report['checks']}", report["ready"], True)


def resolve_only_case(firm: Firm, decision_id: str) -> None:
    def find_case() -> Json:
        cases = list(firm.any_node().read_pages("/v1/cases", "cases", queue=NAME))
        expect("the decisions in the cases of payouts", [case["decisions"] for case in cases], [[decision_id]])
        return cases[0]

    path = f"/v1/cases/{eventually(find_case)['id']}"
    node = firm.any_node()
    node.post(f"{path}:take", {})
    node.post(f"{path}:resolve", {"reason": "legitimate"})
