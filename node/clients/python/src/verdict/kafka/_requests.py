"""The topic of requests."""

import math
import time
from typing import Any

from confluent_kafka import Message

from verdict import errors
from verdict.kafka._inputs import Input
from verdict.kafka._messages import Item, read_time, show_decision
from verdict.kafka._observer import Commit
from verdict.kafka._order import Horizon, Remainder
from verdict.kafka._pending import PendingOutcomes
from verdict.kafka._reader import read_clock

BUG = "VD0901"
PARTIAL = "windows_partial"
# At 20,000 requests a second, a node remembers the ids of the other nodes for 100 s.
REMEMBERED_MS = 60_000
# The items of a call share the node's timeout, by default 10 s, and each may wait for a source.
CALL_TARGET_S = 2
# By default a node asks a source for this many items at once, so a smaller call is no faster.
CALL_ITEMS_MIN = 24


class Requests(Input):
    """Publishes the decision of each message."""

    id_field = "request_id"
    time_field = "as_of"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        backlog_ms = self.options.backlog_after * 1_000
        self._horizon = Horizon(backlog_ms)
        self._call_items = CALL_ITEMS_MIN

        self._outcomes: PendingOutcomes | None = None
        if self.options.outcomes and math.isfinite(backlog_ms):
            observer = self.observe(self.options.outcomes, f"{self.options.group}-outcomes")
            self._outcomes = PendingOutcomes(observer, backlog_ms)

    def read(self, message: Message) -> Item:
        item = super().read(message)
        if item.body is not None:
            item.time_ms = read_time(item.body.get("as_of", "")) or item.timestamp_ms
        return item

    def survey(self) -> None:
        super().survey()
        if self._outcomes:
            self._outcomes.survey(read_clock())

        foreign = set(self.observer.partitions) - self.partitions.keys()
        commits = self.observer.read_commits() if foreign else {}
        # They are read after the ends, so only an open transaction puts one before its end.
        stable_ends = self.observer.read_stable_ends()

        remainders = {}
        for number in self.observer.partitions:
            end = self.ends.get(number, math.inf)
            if (own := self.partitions.get(number)) is None:
                commit = commits.get(number, Commit(0))
                remainders[number] = Remainder(commit.offset, end, commit.time_ms)
            elif own.count_messages():
                # The merge has the partition's next message.
                remainders[number] = Remainder(0, 0, own.time_ms)
            else:
                readable = own.offset if own.is_stalled() else stable_ends.get(number, 0)
                remainders[number] = Remainder(readable, end, own.time_ms)
        self._horizon.update(remainders, read_clock())

        done = [partition.done for partition in self.partitions.values()]
        self._horizon.note_decided(done, [remainders[number] for number in foreign], read_clock())

    def count_next(self, items: list[Item]) -> int:
        if items[0].is_in_order is None:
            self._check_order(items)

        # A batch that waits for a node becomes a backlog, so each attempt checks this.
        now_ms = read_clock()
        for item in items:
            if item.is_in_order and self._horizon.may_be_overtaken(item, now_ms):
                item.is_in_order = False
                self.status.values["out_of_order_total"] += 1

        # A mark applies to a whole call.
        marks = [(item.is_in_order, item.may_lack_outcomes) for item in items[: self._call_items]]
        return next((at for at, mark in enumerate(marks) if mark != marks[0]), len(marks))

    def _check_order(self, items: list[Item]) -> None:
        now_ms = read_clock()
        # A second of a backlog can be hours of requests.
        if any(self._horizon.is_old(item.time_ms, now_ms) for item in items):
            self.survey()
        for item in items:
            item.is_in_order = self._horizon.check_order(item, now_ms)
            item.may_lack_outcomes = self._outcomes is not None and self._outcomes.may_precede(item, now_ms)
            self.status.values["out_of_order_total"] += not item.is_in_order

    def send(self, items: list[Item]) -> list[Item]:
        oldest_ms = min(min(item.time_ms, item.timestamp_ms) for item in items)
        options = {
            "ordered": True,
            "require_windows": self.options.wait_for_valkey,
            "out_of_order": not items[0].is_in_order,
            "outcomes_pending": items[0].may_lack_outcomes,
            "redelivered": read_clock() - oldest_ms > REMEMBERED_MS,
        }
        bodies = [item.body for item in items]
        started = time.monotonic()
        results = self.client.decide_in_order(self.options.flow, bodies, **options)
        took_s = time.monotonic() - started

        waiting = []
        for item, result in zip(items, results, strict=True):
            if not isinstance(result, errors.VerdictError):
                self._publish_decision(item, result)
            elif isinstance(result, errors.Unavailable) and result.code != BUG:
                self.cause = f"{result.code} {result.detail}"
                waiting.append(item)
            elif isinstance(result, errors.RequestIdConflict) and self.rename(item):
                waiting.append(item)
            else:
                item.error = result

        self._resize_calls(len(items) - len(waiting), took_s)
        if self.cause:
            self.client.leave_node()
        return waiting

    def _resize_calls(self, done: int, took_s: float) -> None:
        # A few quick items may have been repeats, so the size at most doubles.
        count = max(self._call_items, 2 * done)
        if count * took_s > done * CALL_TARGET_S:
            count = int(done * CALL_TARGET_S / took_s)
        self._call_items = max(count, CALL_ITEMS_MIN)

    def _publish_decision(self, item: Item, decision: Any) -> None:
        shown = {**show_decision(decision), "message": item.place}

        # The record lacks the mark if the call itself took too long.
        if item.is_in_order and self._horizon.may_be_overtaken(item, read_clock()):
            self.status.values["out_of_order_total"] += 1
            if PARTIAL not in shown["degraded"] and decision["windows"]["lag_ms"] is not None:
                shown["degraded"].append(PARTIAL)

        # The message's own key may be a card's number.
        self.publish(self.options.decisions, decision["request_id"], shown)
