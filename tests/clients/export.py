"""The export of an experiment, read with pyarrow and compared with its JSON and with the result.

Usage: export.py PATH-OF-VERDICT BASE_PORT FOLDER (it starts and stops a node of its own)
"""

import atexit
import json
import os
import subprocess
import sys
import time
import urllib.request
from datetime import datetime

import pyarrow.parquet

verdict, port, folder = sys.argv[1:]


def run(*arguments):
    return subprocess.check_output([verdict, "--json", *arguments], cwd=folder)


cluster = json.loads(run("cluster", "up", "1", "--base-port", port))
atexit.register(run, "cluster", "down")
url, key = cluster["nodes"][0]["http"], cluster["api_key"]


def call(path, body=None):
    headers = {"X-API-Key": key, "Content-Type": "application/json"}
    request = urllib.request.Request(url + path, body and json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request, timeout=30) as response:
        return json.load(response)


def put(kind, name, **body):
    return {"kind": kind, "name": name, "op": "put", "body": {kind: name, **body}}


def export(name):
    path = os.path.join(folder, name)
    run("admin", "experiment", "export", "exported", "--out", name)
    return path


fields = {"card": {"type": "symbol"}, "amount": {"type": "decimal"}, "age": {"type": "int"}}
strict = {"name": "strict", "weight": 50, "levels": {"medium": 300, "high": 400, "critical": 850}}
changes = [
    put("flow", "exported", unit="card", fields=fields, score={"base": 500}),
    put("metric", "loss", type="sum", source={"outcome": "loss"}),
    put("metric", "volume", type="sum", source={"decision": "amount"}, covariate={"field": "age"}),
    put("metric", "judged", type="binary", source={"outcome": "analyst", "values": ["Betrüger"]}),
    put(
        "experiment", "exported", flow="exported", state="running", metrics=["loss", "volume", "judged"],
        arms=[{"name": "control", "weight": 50}, strict],
        segments={"large": {">": [{"var": "amount"}, 50]}, "old": {">": [{"var": "age"}, 3]}},
    ),
]
call("/v1/changes", {"request_id": "exported", "why": "a test of the export", "changes": changes})
assert pyarrow.parquet.read_table(export("empty.parquet")).num_rows == 0

items = [{"input": {"card": f"card-{n % 200}", "amount": n % 100, "age": n % 7}} for n in range(300)]
decisions = call("/v1/decisions/exported:batch", {"items": items})["items"]
losses = [
    {"id": f"loss-{n}", "decision_id": decision["decision_id"], "metric": "loss", "value": n / 4}
    for n, decision in enumerate(decisions[::3])
]
judged = {"id": "judged", "unit": "card-1", "metric": "analyst", "value": "Betrüger"}
call("/v1/outcomes", {"outcomes": [*losses, judged]})

rows = pyarrow.parquet.read_table(export("events.parquet")).to_pylist()
with open(export("events.jsonl"), encoding="utf-8") as file:
    lines = [json.loads(line) for line in file]
assert len(rows) == len(lines) == 401, (len(rows), len(lines))
for row, line in zip(rows, lines):
    times = {name: datetime.fromisoformat(line[name]) for name in ("at", "recorded_at")}
    assert {**row, "fields": dict(row["fields"])} == {**line, **times}, (row, line)
assert any(row["segments"] == ["large", "old"] and len(row["fields"]) == 2 for row in rows)

arms = {row["unit_hash"]: row["arm"] for row in rows if row["kind"] == "exposure"}


def totals(value_of):
    return [
        (list(arms.values()).count(arm), sum(value_of(row) for row in rows if arms[row["unit_hash"]] == arm))
        for arm in ("control", "strict")
    ]


control_cards = list(arms.values()).count("control")
strict_cards = len(arms) - control_cards
expected = [
    totals(lambda row: row["value"] or 0),
    totals(lambda row: dict(row["fields"]).get("amount", 0)),
    totals(lambda row: row["text"] == "Betrüger"),
    # The default guardrails: no card is declined, and each card of the arm `strict` is reviewed.
    [(control_cards, 0), (strict_cards, 0)],
    [(control_cards, 0), (strict_cards, strict_cards)],
]
deadline = time.monotonic() + 30
while True:
    metrics = call("/v1/experiments/exported/results")["metrics"]
    found = [[(arm["n"], arm["sum"]) for arm in metric["arms"]] for metric in metrics]
    if found == expected:
        break
    assert time.monotonic() < deadline, (found, expected)
    time.sleep(0.1)
print(f"pyarrow: {len(rows)} rows equal their JSON, and give the counts and sums of the result")
