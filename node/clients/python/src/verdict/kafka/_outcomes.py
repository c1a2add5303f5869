"""The topic of outcomes."""

import json
from typing import Any

from confluent_kafka import KafkaException, Message

from verdict import errors, types
from verdict.kafka._connection import check_passing
from verdict.kafka._inputs import DECISION_NOT_FOUND, Input
from verdict.kafka._messages import Item, read_time
from verdict.kafka._observer import Commit, Observer

OUTCOME_INVALID = "VD0408"
FIELDS = ("id", "decision_id", "request_id", "flow", "unit", "metric", "value", "at", "source")


def read_refusal(item: Item, code: str, message: str) -> errors.InvalidRequest:
    """Keeps only the names of the wrong fields, because the node's message can quote values."""
    named = {reason.partition(": ")[0] for reason in message.split("; ")}
    named |= {"metric", "value"} - item.body.keys()
    faults: list[types.Fault] = [{"code": code, "path": field, "message": ""} for field in FIELDS if field in named]
    return errors.InvalidRequest("the node refuses the outcome", code, faults=faults)


class Outcomes(Input):
    """Reports each message. One whose decision is unknown first waits for the requests that Kafka has by then."""

    id_field = "id"
    time_field = "at"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        topic = self.options.requests
        self._requests = self.observe(topic, self.options.group) if topic else None
        self._early: set[Item] = set()
        self._awaited: dict[int, int] = {}

    def read(self, message: Message) -> Item:
        item = super().read(message)
        # The commit has this time, and requests compare theirs with it. A loaded history has only new timestamps.
        if item.body is not None and (at_ms := read_time(item.body.get("at", ""))):
            item.time_ms = min(at_ms, item.timestamp_ms)
        return item

    def send(self, items: list[Item]) -> list[Item]:
        if self._requests and not self._early.isdisjoint(items) and not self._has_caught_up(self._requests):
            return items

        result = self._report(items)
        refused = {it["index"]: it for it in result.get("refused") or []}
        states = (it["state"] for it in result["outcomes"])
        unread = set(map(json.dumps, result["unread"]))
        waiting = []
        early = set()
        for at, item in enumerate(items):
            if (refusal := refused.get(at)) is None:
                if next(states) != "conflict":
                    self.status.values["unread_outcomes_total"] += item.body.get("metric") in unread
                    continue
                if not self.rename(item):
                    item.error = errors.Conflict("another outcome has this id", OUTCOME_INVALID)
            elif refusal["code"] == DECISION_NOT_FOUND and self._requests and item not in self._early:
                early.add(item)
            elif refusal["retryable"]:
                self.cause = refusal["code"]
            else:
                item.error = read_refusal(item, refusal["code"], refusal["message"])
            if item.error is None:
                waiting.append(item)

        if early:
            self.log.info("paused messages=%d cause=%s", len(early), DECISION_NOT_FOUND)
            self._early = early
            self._awaited = {}
        if result["unread"]:
            self.log.warning("no metric or label reads some outcomes: names=%d", len(result["unread"]))
        return waiting

    def _report(self, items: list[Item]) -> Any:
        bodies = [{"flow": self.options.flow, **it.body} if "request_id" in it.body else it.body for it in items]
        try:
            return self.client.report_outcomes(bodies)
        except errors.VerdictError as error:
            if error.result is None:
                raise
            return error.result

    def _has_caught_up(self, requests: Observer) -> bool:
        try:
            requests.describe()
            ends = requests.read_ends()
            commits = requests.read_commits()
        except KafkaException as error:
            check_passing(error.args[0], requests)
            raise

        # An end goes back when the topic is created again.
        for number, end in ends.items():
            self._awaited[number] = min(end, self._awaited.get(number, end))

        return all(
            number in self._awaited and commits.get(number, Commit(0)).offset >= self._awaited[number]
            for number in requests.partitions
        )
