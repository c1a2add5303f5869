"""An archive that a real node has written, for the check of backtests on Spark."""

import datetime
import importlib
import random
from pathlib import Path
from typing import Any

from .single_node import start_node, wait

PAYMENTS = 300
# A node tells all of these apart. The clean-up of a table would merge or drop them.
SHOPS = ["a", " a", "", " ", "NA", "null", "4711.0", "4711", '"a"', "a\r\n", None]
REQUEST_IDS = dict(enumerate(["a", " a", "null", "NA", "7", "7.0", "  ", " "], 1))
FEES = ["1234567890.123456789", "12345678.9", "0.0001"]
FLOW = """flow: payment
unit: card
label: fraud
rules: [payment]
fields:
  card: { type: symbol, sensitive: true }
  device: { type: int, sensitive: true }
  holder: { type: string, sensitive: true, need: required }
  amount: { type: decimal }
  tags: { type: set }
  shop: { type: symbol }
  fee: { type: decimal }
windows:
  spent: { of: sum, over: 30d, key: card, value: amount }
  cards: { of: distinct, over: 2d, key: device, value: card }
"""
RULES = """rule_set: payment
flow: payment
rules:
  - { id: much, when: windows.spent > 900, then: { outcome: decline } }
  - { id: shared, when: 'windows.cards > 3 && "new" in tags', then: { outcome: challenge } }
  - { id: odd, when: 'has(shop) && shop in ["", " a", "NA", "null", "4711.0"]', then: { outcome: challenge } }
  - { id: fee, when: 'fee == 1234567890.123456789 && amount > 80', then: { outcome: review } }
"""
NEW_RULES = {
    "served": "",
    "candidate": """  - { id: quick, when: 'window_count("1d", device) > 3', then: { outcome: review } }
  - { id: busy, when: 'window_count("9d", shop) == 7', then: { outcome: block } }\n""",
    "by-value": """  - { id: stolen, when: 'card == "secret-3"', then: { outcome: block } }\n""",
}
LABEL = "label: fraud\nmature_after: 7d\noutcomes: [{ outcome: chargeback, means: positive }]\n"


def write_catalogues() -> None:
    for folder, rule in NEW_RULES.items():
        for name, text in {"flows/payment": FLOW, "rules/payment": RULES + rule, "labels/fraud": LABEL}.items():
            Path(folder, name).parent.mkdir(parents=True)
            Path(folder, f"{name}.yaml").write_text(text)


def read_table(name: str) -> list[Any]:
    parquet = importlib.import_module("pyarrow.parquet")
    paths = Path("store/parquet", name).rglob("*.parquet")
    return [row for path in paths for row in parquet.ParquetFile(path).read().to_pylist()]


def write_archive(program: str) -> list[tuple[str, str]]:
    """Writes the catalogues, the archive `store` and `export.jsonl`. Returns the card of each request id."""
    write_catalogues()
    draw = random.Random(1)
    start = datetime.datetime.now(datetime.UTC).replace(microsecond=0) - datetime.timedelta(days=20)
    settings = 'journal.segment_seconds = 1\narchive = { url = "store", interval_ms = 50, backtest_columns = true }'
    settings += '\nbackup.secret = "a-secret-for-the-backups-of-a-check"'

    with start_node(program, settings) as node:
        node.run("apply served --why check")
        # No table has an imported event, so only the recorded windows know of it.
        Path("events.csv").write_text(f"id,time,card,holder,amount\ne,{start.isoformat()},secret-1,x,800\n")
        node.run("import events events.csv --flow payment --time time --id id")

        cards = []
        outcomes = []
        for number in range(1, PAYMENTS + 1):
            at = start + datetime.timedelta(hours=number)
            card = f"secret-{draw.randrange(20)}"
            fields = {"card": card, "device": draw.randrange(9), "holder": "secret"}
            fields |= {"amount": round(draw.uniform(1, 99), 3), "tags": [draw.choice(["new", "old"])]}
            fields |= {"shop": SHOPS[number % len(SHOPS)], "fee": FEES[number % len(FEES)]}
            request_id = REQUEST_IDS.get(number, f"r{number}")
            request = {"request_id": request_id, "as_of": at.isoformat(), "input": fields}
            decision = node.call("/v1/decisions/payment", request)
            cards.append((request_id, card))

            if number % 6 == 0:
                outcome = {"id": f"o{number}", "decision_id": decision["decision_id"], "metric": "chargeback"}
                outcomes.append(outcome | {"value": True, "at": (at + datetime.timedelta(days=6)).isoformat()})
        node.call("/v1/outcomes", {"outcomes": outcomes})
        node.run("export-decisions --flow payment --out export.jsonl")

        for card, is_test in (("secret-1", True), ("secret-gone", False)):
            node.call("/v1/decisions/payment", {"input": {"card": card, "holder": "secret"}, "test": is_test})
        wait("the tables have all decisions", lambda: len(read_table("decisions")) == PAYMENTS + 2)
        node.fetch("/v1/units/secret-gone", method="DELETE")
        wait("the erasure reaches the tables", lambda: any(not row["unit_hash"] for row in read_table("decisions")))
        wait("the tables have all outcomes", lambda: len(read_table("outcomes")) == len(outcomes))

    rows = read_table("decisions")
    assert "secret" not in str(rows), "a table has a sensitive value"
    assert [row["pseudonyms"] for row in rows if row["erased"]] == [None]
    return cards
