"""A catalogue folder that the old program applies, and that must keep the migration's edits afterwards."""

import json
from pathlib import Path

from deploy_checks.common import require, run
from valkey_failover.processes import KEY

from .cluster import Node

FOLDER = Path("shop")
FIRST_LIMIT = 100
FLAG = {"state": "DISABLED", "variants": {"on": True}, "defaultVariant": "on"}


def apply(node: Node, review_above: int = FIRST_LIMIT) -> None:
    """Applies the folder with the node's own program. One of its rules is behind a disabled flag."""
    files = {
        "flows/shop.yaml": "flow: shop\nrules: [shop]\nfields: { amount: { type: int } }\n",
        "flags/shop.flagd.json": json.dumps({"flags": {"idle": FLAG}}),
        "rules/shop.yaml": "rule_set: shop\nflow: shop\nrules:\n"
        "  - { id: huge, flag: idle, when: amount > 900, then: { outcome: decline } }\n"
        f"  - {{ id: large, when: amount > {review_above}, then: {{ outcome: review }} }}\n",
    }
    for name, text in files.items():
        (FOLDER / name).parent.mkdir(parents=True, exist_ok=True)
        (FOLDER / name).write_text(text)

    key_file = node.folder / "api-key"
    key_file.write_text(KEY)
    run(node.program, "apply", FOLDER, "--url", f"http://127.0.0.1:{node.port}", "--key", key_file)


def check_outcomes(node: Node, expected: dict[int, str]) -> None:
    for amount, outcome in expected.items():
        decision = node.post("/v1/decisions/shop", {"test": True, "input": {"amount": amount}})
        require(decision["outcome"] == outcome, f"{amount} gets {outcome}: {decision}")


def check_after_upgrade(node: Node) -> None:
    """Applies the unchanged folder, and then an edit of its other rule."""
    for limit in (FIRST_LIMIT, FIRST_LIMIT // 2):
        apply(node, limit)
        check_outcomes(node, {limit: "approve", limit + 1: "review", 901: "decline"})
