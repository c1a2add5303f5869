"""The firm buys a shop, and imports its past into a flow of its own, beside the live records."""

import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from .cluster import Node
from .common import DAY, HOUR, eventually, expect, to_text
from .events import change
from .firm import Firm

FLOW = "bought_shop"
ROWS = 3_000
CARDS = 10
CHARGEBACK_EVERY = 50


def interrupt_import(firm: Firm) -> None:
    """Writes the shop's files, and kills their import after its first records. All rows predate the retention."""
    flow = {
        "flow": FLOW,
        "label": "fraud",
        "record": {"keep_days": 90},
        "fields": {"card": {"type": "symbol"}, "amount": {"type": "decimal"}},
        "windows": {"seen": {"of": "count", "over": "ever", "key": "card"}},
    }
    change(firm, "flow", FLOW, "put", flow)

    cluster = firm.cluster
    times = [firm.clock.now() - 400 * DAY + row * HOUR for row in range(ROWS)]
    payments = [f"b{row},{to_text(at)},c{row % CARDS},10\n" for row, at in enumerate(times)]
    chargebacks = [f"b{row},{to_text(times[row] + 20 * DAY)}\n" for row in range(0, ROWS, CHARGEBACK_EVERY)]
    (cluster.folder / "bought.csv").write_text("id,time,card,amount\n" + "".join(payments))
    (cluster.folder / "bought-chargebacks.csv").write_text("id,time\n" + "".join(chargebacks))

    node = cluster.nodes[0]
    command = [str(cluster.program), *import_words(), f"--url=127.0.0.1:{node.port}"]
    environment = cluster.environment | {"VERDICT_API_KEY": cluster.key}

    def has_begun() -> None:
        expect("whether the import has begun", bool(node.get("/v1/decisions", flow=FLOW, limit=1)["decisions"]), True)

    quiet = subprocess.DEVNULL
    with subprocess.Popen(command, cwd=node.folder, env=environment, stdin=quiet, stdout=quiet) as process:
        try:
            eventually(has_begun)
        finally:
            process.kill()


def repeat_import(firm: Firm) -> None:
    """Imports the same files at all nodes at once. Each row and each chargeback must then count once."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: node.run(*import_words()), firm.cluster.nodes))

    eventually(lambda: check_imported(firm.any_node()))


def import_expired(firm: Firm) -> None:
    """Imports the files after their records have expired. Windows have counted the rows, so none may return."""
    node = firm.any_node()
    node.run(*import_words())

    expect("the records of an import after their expiry", node.get("/v1/decisions", flow=FLOW)["decisions"], [])


def import_words() -> list[str]:
    return ["import", "history", f"--flow={FLOW}", "--data=../bought.csv", "--outcomes=../bought-chargebacks.csv"]


def check_imported(node: Node) -> None:
    found: Counter[tuple[str, int, int]] = Counter()
    for record in node.read_pages("/v1/records", "records", scope="cluster", flow=FLOW):
        found[record["decision"]["request_id"], record["windows"]["seen"], len(record["observed"])] += 1

    expected = Counter((f"b{row}", row // CARDS, int(row % CHARGEBACK_EVERY == 0)) for row in range(ROWS))
    expect("the imported records by id, window and number of chargebacks", found, expected)

    probe = node.post(f"/v1/decisions/{FLOW}", {"input": {"card": "c0"}, "test": True})
    tests = node.get("/v1/records", scope="node", flow=FLOW, test="true", limit=1)["records"]
    expect("the newest record", tests[0]["decision"]["decision_id"], probe["decision_id"])
    expect("the imported payments in a live window", tests[0]["windows"]["seen"], ROWS // CARDS)
