"""The daily blocks of a risk team, most of them short. The rollbacks of other days must still work."""

import uuid
from collections.abc import Callable

from .common import DAY, HOUR, expect, from_text, to_text
from .firm import Firm
from .policy import check_card_blocks

BLOCKS_A_DAY = 200
# A run of at most these days sends 50 blocks in a patch. A longer one sends each by itself.
SHORT_RUN_DAYS = 14
# The time for which the catalogue keeps an ended row, and a week for its sweep.
ENDED_DAYS_MAX = 90 + 7
ROWS = "/v1/lists/stolen_cards/rows"


def plan_blocks(days: int) -> Callable[[Firm], None]:
    def block_cards(firm: Firm) -> None:
        add_blocks(firm, 50 if days <= SHORT_RUN_DAYS else 1)
        check_card_blocks(firm.any_node(), firm.ledger)
        check_ended_rows(firm)

    return block_cards


def add_blocks(firm: Firm, patch_size: int) -> None:
    today = firm.clock.now() // DAY * DAY
    # No job runs at these hours, so no check meets a block at its end.
    ends = [today + (30 * DAY + 3 * HOUR if number % 20 == 0 else 9 * HOUR) for number in range(BLOCKS_A_DAY)]
    entries = [{"value": f"stolen-{today}-{number}", "expires": to_text(end)} for number, end in enumerate(ends)]

    node = firm.any_node()
    for start in range(0, BLOCKS_A_DAY, patch_size):
        body = {"add": entries[start : start + patch_size]}
        change = {"kind": "list", "name": "stolen_cards", "op": "patch", "body": body}
        node.post("/v1/changes", {"request_id": uuid.uuid4().hex, "why": "the risk desk", "changes": [change]})
    firm.cluster.wait_for_change()
    firm.ledger.card_blocks = (*(end for end in firm.ledger.card_blocks if end > today), *ends)

    asked = {"flow": "payment", "list": "stolen_cards", "field": "card_id", "value": entries[0]["value"]}
    expect("the entries of a blocked card", len(node.post("/v1/trials/entry", asked)["present"]), 1)


def check_ended_rows(firm: Firm) -> None:
    """Ended rows count against no limit, and old ones have left the catalogue."""
    node = firm.any_node()
    # The sweep may still lack the blocks of yesterday.
    open_max = len(firm.ledger.card_blocks) + BLOCKS_A_DAY
    expect("whether ended blocks leave room in their list", node.get(ROWS, limit=1)["open"] <= open_max, True)

    newest = node.get(ROWS, limit=1, ended="true")["rows"][0]["id"]
    # These rows are so old that even their long blocks have ended before the limit.
    oldest_kept = newest - (ENDED_DAYS_MAX + 31) * BLOCKS_A_DAY
    if oldest_kept > 0:
        old_rows = node.get(ROWS, ended="true", cursor=oldest_kept)["rows"]
        expect("the ends of the rows that should have left", [from_text(row["expires"]) for row in old_rows], [])
