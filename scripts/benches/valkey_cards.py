"""Keys in Valkey with a month of payments: their bytes, and the cost of a decision as they age and multiply."""

import json
import os
import random
import time
import urllib.request
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

from deploy_checks.common import Json, require, wait
from valkey_storage.connection import Connection

from . import job

Figures = dict[str, dict[str, float]]

# The seven series that the demo's rules have for a card.
WINDOWS: dict[str, Json] = {
    **{f"count_{over}": {"of": "count", "over": over, "key": "card"} for over in ["1h", "24h", "30d"]},
    **{f"sum_{over}": {"of": "sum", "over": over, "key": "card", "value": "amount"} for over in ["1h", "24h", "30d"]},
    "shops": {"of": "distinct", "over": "24h", "key": "card", "value": "shop"},
}
FIELDS = {"card": {"type": "string"}, "shop": {"type": "string"}, "amount": {"type": "decimal"}}
# 518 a month is 20,000 payments a second over 100 million cards.
AGES = [1, 10, 52, 518]
HOT_PER_SECOND = 166
PAYMENTS_PER_FOLD = 12
REFILLED_CARDS = 10_000
REFILLED_PAYMENTS = 52
LANES = 64
BATCH = 200
COPIES_AT_ONCE = 2_000
COPY = "for n = ARGV[1], ARGV[2] do redis.call('COPY', KEYS[n % #KEYS + 1], string.format('copy%017d', n)) end"


def processor_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def payment(card: int, shops: int = 1_000) -> Json:
    values = {"card": f"c{card}", "shop": f"s{random.randrange(shops)}", "amount": f"{random.uniform(1, 200):.2f}"}
    return {"input": values, "request_id": str(uuid.uuid4())}


@dataclass
class Cards:
    """An empty node and its Valkey."""

    valkey: Connection
    pid: int
    key: str

    def decide(self, items: list[Json]) -> int:
        """Returns the number of decisions without a mark."""
        headers = {"X-API-Key": self.key, "Content-Type": "application/json"}
        unmarked = 0
        for first in range(0, len(items), BATCH):
            body = json.dumps({"items": items[first : first + BATCH]}).encode()
            request = urllib.request.Request(f"{job.URL}:batch", body, headers)
            # A busy machine may refuse a whole batch.
            with wait("the node takes a batch", partial(urllib.request.urlopen, request)) as response:
                unmarked += response.read().count(b'"degraded":[]')

        return unmarked

    def are_whole(self, cards: int) -> bool:
        return self.decide([payment(card) | {"test": True} for card in range(cards)]) == cards

    def load(self, cards: int, payments: int, days: int = 30, shops: int = 1_000) -> list[bytes]:
        """Decides the payments in the order of their times. Returns the keys."""
        now = datetime.now(UTC)
        items = [payment(card, shops) for card in range(cards) for _ in range(payments)]
        for item in items:
            item["as_of"] = (now - timedelta(days=days * random.random())).isoformat(timespec="milliseconds")
        items.sort(key=lambda item: item["as_of"])

        # A key keeps the request ids of the last second. Here that second would cover weeks.
        for item in items[: -cards * PAYMENTS_PER_FOLD]:
            del item["request_id"]
        self.decide(items)

        wait("Valkey has all payments", lambda: not self.valkey.call("KEYS", "vd*r"))
        return [key for key in self.valkey.call("KEYS", "vd*") if b":" not in key]

    def mean_bytes(self, keys: list[bytes]) -> int:
        return int(sum(self.valkey.call("MEMORY", "USAGE", key) for key in keys) / len(keys))

    def counters(self) -> dict[str, float]:
        return {
            "node_us": 1e6 * processor_seconds(self.pid),
            "valkey_us": 1e6 * sum(float(self.valkey.info(f"used_cpu_{kind}")) for kind in ["sys", "user"]),
            "sent_bytes": int(self.valkey.info("total_net_output_bytes")),
        }

    def cost_since(self, before: dict[str, float], decisions: int) -> dict[str, float]:
        return {name: round((value - before[name]) / decisions) for name, value in self.counters().items()}

    def measure_decisions(self, cards: int) -> dict[str, float]:
        bodies = [json.dumps(payment(card)) for _ in range(PAYMENTS_PER_FOLD) for card in range(cards)]
        before = self.counters()
        job.send_each(self.key, bodies)
        return self.cost_since(before, len(bodies))


@dataclass
class Bench:
    program: Path
    folder: Path
    valkey: Connection
    settings: list[str]
    sample: int

    @contextmanager
    def start(self) -> Iterator[Cards]:
        random.seed(1)
        self.valkey.call("FLUSHALL", "SYNC")
        (self.folder / "job").mkdir(parents=True, exist_ok=True)
        flow = {"flow": "pay", "fields": FIELDS, "windows": WINDOWS, "window_store": "valkey"}
        job.write_object(self.folder / "job/flows/pay.yaml", flow)
        with job.node([self.program], self.folder, *self.settings) as (pid, key):
            wait("the node writes to all lanes", lambda: len(self.valkey.call("KEYS", "vd*:c")) == LANES)
            yield Cards(self.valkey, pid, key)

    def measure_ages(self) -> Figures:
        figures = {}
        for payments in AGES:
            with self.start() as cards:
                size = cards.mean_bytes(cards.load(self.sample, payments))
                figures[f"a card with {payments} payments"] = {
                    "key_bytes": size,
                    **cards.measure_decisions(self.sample),
                }
        return figures

    def measure_many(self, most: int, payments: int) -> Figures:
        """Valkey copies the sample's keys under names of the same length. Decisions read the sample."""
        figures = {}
        for count in [most // 10, most]:
            with self.start() as cards:
                keys = cards.load(self.sample, payments)
                for first in range(len(keys), count, COPIES_AT_ONCE):
                    self.valkey.call("EVAL", COPY, len(keys), *keys, first, min(first + COPIES_AT_ONCE, count) - 1)

                used_mb = int(self.valkey.info("used_memory")) // 1_000_000
                row = f"{count:,} cards with {payments} payments"
                figures[row] = {"valkey_mb": used_mb, **cards.measure_decisions(self.sample)}

            figures[row]["seconds"] = self.measure_reload()
        return figures

    def measure_reload(self) -> float:
        """Returns the seconds in which Valkey drops its keys and loads them from a snapshot."""
        self.valkey.call("SAVE")
        started = time.monotonic()
        self.valkey.call("DEBUG", "RELOAD", "NOSAVE")

        return round(time.monotonic() - started, 1)

    def measure_refill(self) -> Figures:
        """Empties Valkey, and waits until decisions have no mark."""
        figures = {}
        for count in [REFILLED_CARDS // 10, REFILLED_CARDS]:
            with self.start() as cards:
                keys = cards.load(count, REFILLED_PAYMENTS, days=29)
                self.valkey.call("FLUSHALL", "SYNC")
                before = cards.counters()
                started = time.monotonic()

                # One card is cheap to ask for, and a batch reaches nearly all lanes.
                wait("the refill ends", lambda: cards.are_whole(1) and cards.are_whole(BATCH))
                seconds = round(time.monotonic() - started, 1)

                payments = count * REFILLED_PAYMENTS
                cost = cards.cost_since(before, payments)
                require(self.valkey.call("EXISTS", *keys) == len(keys), "cards are missing after the refill")
                figures[f"a refill of {payments:,} payments"] = {"seconds": seconds, **cost}
        return figures

    def measure_hot_key(self) -> Figures:
        """A key such as a shop's, with a sketch of distinct values in each bucket of a day."""
        with self.start() as cards:
            size = cards.mean_bytes(cards.load(1, 6_000, days=1, shops=10**9))
            decisions = 10 * HOT_PER_SECOND
            before = cards.counters()
            started = time.monotonic()
            for number in range(decisions):
                time.sleep(max(0, started + number / HOT_PER_SECOND - time.monotonic()))
                cards.decide([payment(0, shops=10**9)])
            return {"a hot key": {"key_bytes": size, **cards.cost_since(before, decisions)}}
