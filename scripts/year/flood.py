"""A flood of card testing in a review queue, which an operator closes in bulk."""

import json
import uuid
from collections.abc import Callable

from .common import Json, eventually, expect
from .firm import Firm

NAME = "donation"
# More than one page of `cases close` in a long run, and no noticeable time in a short one.
CARDS = 10_000
CARDS_IN_SHORT_RUN = 50
LONG_RUN_DAYS = 60
BATCH = 500

FIELDS = {"card": {"type": "string"}, "amount": {"type": "int"}}
RULES = [
    {"id": "tiny", "when": "amount < 2", "then": {"outcome": "review", "reason": "TINY"}},
    {"id": "listed", "category": "sanctions", "when": 'card == "listed"', "then": {"outcome": "review"}},
]
OBJECTS = {
    "queue": {"queue": NAME},
    "flow": {"flow": NAME, "unit": "card", "fields": FIELDS, "rules": [NAME], "review": {"queue": NAME}},
    "rule_set": {"rule_set": NAME, "flow": NAME, "rules": RULES},
}


def plan_flood(days: int) -> Callable[[Firm], None]:
    def flood_queue(firm: Firm) -> None:
        flood(firm, CARDS if days >= LONG_RUN_DAYS else CARDS_IN_SHORT_RUN)

    return flood_queue


def flood(firm: Firm, count: int) -> None:
    changes = [{"kind": kind, "name": NAME, "op": "put", "body": body} for kind, body in OBJECTS.items()]
    firm.any_node().post("/v1/changes", {"request_id": uuid.uuid4().hex, "why": "donations", "changes": changes})
    firm.cluster.wait_for_change()

    cards = [*(f"tested-{number}" for number in range(count)), "listed"]
    for first in range(0, len(cards), BATCH):
        items = [{"input": {"card": card, "amount": 1}} for card in cards[first : first + BATCH]]
        firm.any_node().post(f"/v1/decisions/{NAME}:batch", {"items": items})
    eventually(lambda: expect("the cases of the flood", read_backlog(firm)["open"], len(cards)))

    result = json.loads(firm.any_node().run("--json", "cases", "close", NAME, "--all", "--why", "card testing"))
    expect("the closed cases, and those with a hit", [result["closed"], result["kept_with_hit"]], [count, 1])

    node = firm.any_node()
    cases = list(node.read_pages("/v1/cases", "cases", queue=NAME))
    expect("the hits of the remaining cases", [case.get("sanctions_hit") for case in cases], [True])

    path = f"/v1/cases/{cases[0]['id']}"
    node.post(f"{path}:take", {})
    node.post(f"{path}:resolve", {"reason": "unclear"})


def read_backlog(firm: Firm) -> Json:
    return firm.any_node().get(f"/v1/queues/{NAME}")["backlog"]
