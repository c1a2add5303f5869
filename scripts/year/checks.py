"""Comparisons of what the cluster has stored with the ledger."""

import re
from collections import Counter
from decimal import Decimal

from .cluster import Node
from .common import DAY, Json, eventually, expect, from_text, to_text
from .figures import check_figures
from .ledger import RETENTION, Ledger, Payment

# A record goes with the newest one of its segment.
EXPIRY_SLACK = 2 * DAY
# A node indexes eight segments at a time.
UNINDEXED_SEGMENTS_MAX = 16


def check_records(node: Node, ledger: Ledger, day: int) -> None:
    """Each payment of a day has one record, with its input, its outcome and the ledger's window values."""
    period = {"since": to_text(day), "until": to_text(day + DAY)}
    records = list(node.read_pages("/v1/records", "records", scope="cluster", flow="payment", **period))
    by_id = {record["decision"]["decision_id"]: record for record in records}

    payments = ledger.by_day[day]
    expect(f"the number of records of {to_text(day)}", len(records), len(payments))

    for payment in payments:
        what = f"the record of {payment.request_id} ({payment.decision_id})"
        expect(f"{what}, exists", payment.decision_id in by_id, True)
        record = by_id[payment.decision_id]

        expect(f"{what}, outcome", record["decision"]["outcome"], payment.outcome)
        expect(f"{what}, amount", to_decimal(record["input"]["amount"]), payment.amount)
        expect(f"{what}, device", record["input"]["device_id"], payment.input["device_id"])
        expect(f"{what}, has its time", payment.sent_at <= from_text(record["at"]) <= payment.answered_at, True)

        windows = {name: to_decimal(value) for name, value in record["windows"].items()}
        expect(what, windows, payment.windows)


def check_counts(node: Node, ledger: Ledger) -> None:
    """Each day within the retention has the ledger's counts and sums by outcome and label. Older days are gone."""

    def check() -> None:
        now = node.cluster.clock.now()
        response = node.get("/v1/decision-counts", scope="cluster", flow="payment", interval="1d")
        expect("the nodes that the counts lack", response["silent"] + response["missing"], [])
        if len({payment.input["currency"] for payment in ledger.payments_since(now - DAY)}) > 1:
            expect("the plain sum over several currencies", response["total"]["amount"], None)
        groups = {from_text(interval["at"]): interval["groups"] for interval in response["intervals"]}

        for day in sorted({*groups, *ledger.by_day}):
            found = tally_groups(groups.get(day, []))
            if now < day + RETENTION:
                expect(f"the counts of {to_text(day)}", found, tally_payments(ledger.by_day[day], now))
            elif now >= day + DAY + RETENTION + EXPIRY_SLACK:
                expect(f"the expired records of {to_text(day)}", found, {})

        check_sums(node, ledger, now)

    eventually(check)
    check_figures(node, ledger)


def check_id_index(node: Node) -> None:
    """The id index keeps up through crashes, erasures and retention. Chargebacks by request id test its content."""

    def check() -> None:
        values = re.findall(r"^verdict_journal_unindexed_segments\S* (\d+)", node.request_text("GET", "/metrics"), re.M)
        is_current = [int(value) <= UNINDEXED_SEGMENTS_MAX for value in values]
        expect(f"the id index of {node.name}, which lacks {values} segments, is current", is_current, [True])

    eventually(check)


def check_erased(node: Node, ledger: Ledger) -> None:
    """No search for an erased account finds a payment from before the erasure."""
    erased = [payment for payment in ledger.payments_since(0) if payment.is_erased]
    erased_ids = {payment.decision_id for payment in erased}

    for account in {payment.account for payment in erased}:
        decisions = node.read_pages("/v1/decisions", "decisions", scope="cluster", unit=account)
        found = [decision["decision_id"] for decision in decisions if decision["decision_id"] in erased_ids]
        expect(f"the decisions of the erased account {account} at {node.name}", found, [])


def check_backups(node: Node) -> None:
    """The daily schedule has made and verified a backup lately."""

    def check() -> None:
        since = node.cluster.clock.now() - 3 * DAY
        backups = node.get("/v1/admin/backups").get("backups") or []
        has_recent = any(from_text(backup["at"]) > since and backup.get("verified_at") for backup in backups)
        expect("whether a backup of the last three days is verified", has_recent, True)

    eventually(check)


def check_sums(node: Node, ledger: Ledger, now: int) -> None:
    """Compares the plain sums of each currency. A count has none over several currencies."""
    days = [day for day in ledger.by_day if now < day + RETENTION]
    # A search by a field does not find erased payments.
    days = [day for day in days if not any(payment.is_erased for payment in ledger.by_day[day])]

    for currency in sorted({payment.input["currency"] for day in days for payment in ledger.by_day[day]}):
        filters = {"flow": "payment", "field.currency": currency}
        response = node.get("/v1/decision-counts", scope="cluster", interval="1d", **filters)
        groups = {from_text(interval["at"]): interval["groups"] for interval in response["intervals"]}

        for day in days:
            found: Counter[tuple[str, str]] = Counter()
            for group in groups.get(day, []):
                found[group["outcome"], group["label"]] += round(group["amount"] * 100)

            expected: Counter[tuple[str, str]] = Counter()
            for payment in ledger.by_day[day]:
                if payment.input["currency"] == currency:
                    expected[payment.outcome, payment.label(now)] += round(payment.amount * 100)
            expect(f"the cents in {currency} of {to_text(day)}", found, expected)


def tally_groups(groups: list[Json]) -> Counter[str]:
    tally: Counter[str] = Counter()
    for group in groups:
        name = f"{group['outcome']} with the label {group['label']}"
        tally[name] += group["count"]
    return tally


def tally_payments(payments: list[Payment], now: int) -> Counter[str]:
    groups = [{"outcome": payment.outcome, "label": payment.label(now), "count": 1} for payment in payments]
    return tally_groups(groups)


def to_decimal(value: Json) -> Decimal | None:
    return None if value is None else Decimal(str(value))
