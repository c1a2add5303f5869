"""The topics of requests and of outcomes. A message is done when it has a result, or is published as a fault."""

import abc
import functools
from collections.abc import Mapping
from typing import Any

from confluent_kafka import Consumer, KafkaException, TopicPartition

from verdict import errors
from verdict.kafka._connection import BROKER_TIMEOUT_S, POLL_S, Connection
from verdict.kafka._messages import Item, find_place, name_place, read_item, show_decision, show_error

# Half of what a node takes by default.
BATCH_BYTES = 1 << 20
DECISION_NOT_FOUND = "VD0404"
OUTCOME_INVALID = "VD0408"
BUG = "VD0901"


class Input(Connection):
    """Holds one batch, and pauses its partitions until all of it is done."""

    id_field: str
    time_field: str

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.cause = ""
        self._logged_cause = ""
        self._waiting: list[Item] = []
        self._offsets: dict[int, int] = {}
        self._is_paused = False

    @abc.abstractmethod
    def send(self, items: list[Item]) -> list[Item]:
        """Returns the items that must be sent again, and sets `cause` for them."""

    def forget(self, partitions: set[int]) -> None:
        self._waiting = [item for item in self._waiting if item.place["partition"] not in partitions]
        self._offsets = {partition: at for partition, at in self._offsets.items() if partition not in partitions}

    def step(self) -> None:
        self._fill()
        self._waiting = self._send_or_split(self._waiting)
        if self._waiting:
            self.consumer.pause(self.consumer.assignment())
            if not self._is_paused or self.cause != self._logged_cause:
                self.log.warning("paused messages=%d cause=%s", len(self._waiting), self.cause)
                self._logged_cause = self.cause
            self._is_paused = True
            return
        if self._offsets and self.commit([TopicPartition(self.topic, *it) for it in self._offsets.items()]):
            self._offsets.clear()
        if self._is_paused:
            self.consumer.resume(self.consumer.assignment())
            self.log.info("resumed")
            self._is_paused = False

    def _fill(self) -> None:
        """Polls in a pause too, because the group drops a member that does not."""
        size = 0
        for count in range(self.options.batch):
            if size >= BATCH_BYTES or (message := self.poll(0 if count else POLL_S)) is None:
                return
            place = find_place(message)
            if message.error():
                # The end of a partition can lie after its last message, behind the marker of a transaction.
                self._offsets[place["partition"]] = place["offset"]
                continue
            self._offsets[place["partition"]] = place["offset"] + 1
            size += len(message)
            try:
                self._waiting.append(read_item(message, self.id_field, self.time_field))
            except errors.InvalidRequest as error:
                self.reject(place, error)

    def _send_or_split(self, items: list[Item]) -> list[Item]:
        """Halves a batch that a node refuses as a whole, until it fits or one bad message remains."""
        try:
            return self.send(items) if items else []
        except errors.Unavailable as error:
            self.cause = error.code or error.detail
            return items
        except errors.InvalidRequest as error:
            if len(items) == 1:
                self.reject(items[0].place, error)
                return []
        half = len(items) // 2
        waiting = self._send_or_split(items[:half])
        return waiting + items[half:] if waiting else self._send_or_split(items[half:])

    def reject(self, place: Mapping[str, object], error: errors.VerdictError) -> None:
        self.log.warning("bad message place=%s code=%s", name_place(place), error.code)
        self.publish(self.options.faults, name_place(place), {**place, **show_error(error)})


class Requests(Input):
    """Publishes the decision of each message."""

    id_field = "request_id"
    time_field = "as_of"

    def send(self, items: list[Item]) -> list[Item]:
        waiting = []
        results = self.client.decide_batch(self.options.flow, [item.body for item in items])
        for item, result in zip(items, results, strict=True):
            if not isinstance(result, errors.VerdictError):
                # The message's own key may be a card's number.
                decision = {**show_decision(result), "message": item.place}
                self.publish(self.options.decisions, result["request_id"], decision)
            elif isinstance(result, errors.Unavailable) and result.code != BUG:
                self.cause = result.code or result.detail
                waiting.append(item)
            else:
                self.reject(item.place, result)
        return waiting


class Outcomes(Input):
    """Reports each message. One whose decision is unknown first waits for the requests that Kafka has by then."""

    id_field = "id"
    time_field = "at"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._early: set[Item] = set()
        self._ends: dict[int, int] | None = None

    def send(self, items: list[Item]) -> list[Item]:
        if not self._early.isdisjoint(items) and not self._has_caught_up():
            return items
        result = self._report(items)
        refused = {it["index"]: it for it in result.get("refused") or []}
        states = (it["state"] for it in result["outcomes"])
        waiting, early = [], set()
        for at, item in enumerate(items):
            if (refusal := refused.get(at)) is None:
                if next(states) == "conflict":
                    self.reject(item.place, errors.Conflict("another outcome has this id", OUTCOME_INVALID))
                continue
            is_early = refusal["code"] == DECISION_NOT_FOUND and self.options.requests and item not in self._early
            if is_early:
                early.add(item)
            if is_early or refusal["retryable"]:
                self.cause = refusal["code"]
                waiting.append(item)
            else:
                self.reject(item.place, errors.InvalidRequest("the node refuses the outcome", refusal["code"]))
        if early:
            self._early = early
            self._ends = None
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

    @functools.cached_property
    def _observer(self) -> Consumer:
        """Reads the offsets of the group that decides, and never joins it."""
        return self.open_consumer(self.options.group)

    def _has_caught_up(self) -> bool:
        topic = self.options.requests
        try:
            if self._ends is None:
                numbers = self._observer.list_topics(topic, BROKER_TIMEOUT_S).topics[topic].partitions
                find_ends = functools.partial(self._observer.get_watermark_offsets, timeout=BROKER_TIMEOUT_S)
                self._ends = {number: find_ends(TopicPartition(topic, number))[1] for number in numbers}
            wanted = [TopicPartition(topic, number) for number, end in self._ends.items() if end > 0]
            committed = self._observer.committed(wanted, BROKER_TIMEOUT_S) if wanted else []
        except KafkaException as error:
            self.report(error.args[0])
            return False
        return all(it.offset >= self._ends[it.partition] for it in committed)
