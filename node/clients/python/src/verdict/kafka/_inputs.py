"""The batch of an input topic. A message is done when it has a result, or is published as a fault."""

import abc
import math
import time
from typing import Any

from confluent_kafka import Message

from verdict import errors
from verdict.kafka._connection import POLL_S, Stopped
from verdict.kafka._decoding import Decoder, FieldMap, Registry
from verdict.kafka._messages import Item, name_place, read_body, show_error
from verdict.kafka._reader import Reader

# Half of what a node takes by default.
BATCH_BYTES = 1 << 20
SURVEY_INTERVAL_S = 1
RETRY_S = 0.1
# After this time a batch goes on in the next step, so that the bridge polls and stays healthy.
SENDING_MAX_S = 8
DECISION_NOT_FOUND = "VD0404"
UNIT_FULL = "VD0409"


class Input(Reader):
    """Holds one batch, and takes no further message until all of it is done."""

    id_field: str
    time_field: str

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        rules = getattr(self.options, f"map_{self.name}")
        registry = Registry(self.options.registry) if self.options.registry else None
        self._decoder = Decoder(registry, self.options.decoder, FieldMap(rules, self.status) if rules else None)
        self.cause = ""
        self._surveyed_at = -math.inf
        self._batch: list[Item] = []
        self._waiting: list[Item] = []

    @abc.abstractmethod
    def send(self, items: list[Item]) -> list[Item]:
        """Returns the items that must be sent again. It sets `cause` if a failure is the reason."""

    def forget(self, partitions: set[int]) -> None:
        self._batch = [item for item in self._batch if item.place["partition"] not in partitions]
        self._waiting = [item for item in self._waiting if item.place["partition"] not in partitions]
        self._surveyed_at = -math.inf
        super().forget(partitions)

    def read(self, message: Message) -> Item:
        item = Item.of(message)
        if self.is_repeat(item):
            self.report_repeats(item.place["partition"], item.place["offset"], 1)
            return item
        if message.value() is None and self.options.skip_tombstones:
            return item

        try:
            item.body = read_body(message, self._decoder, self.id_field, self.time_field)
        except errors.InvalidRequest as error:
            item.error = error
            return item

        if self.id_field not in item.body:
            suffix = [self.memory.topic_id] if self.memory.is_recreated else []
            item.body[self.id_field] = name_place(item.place, *suffix)
            item.has_own_id = False
        return item

    def rename(self, item: Item) -> bool:
        """Adds the suffix to an id that a message of an unknown earlier topic has. Returns whether that was new."""
        name = name_place(item.place, self.memory.topic_id)
        # With a mapping, the same message can have had another body.
        if item.has_own_id or self._decoder.fields or item.body[self.id_field] == name:
            return False
        item.body[self.id_field] = name
        return True

    def step(self) -> None:
        # It polls while a batch waits too, because the group drops a member that does not.
        is_idle = not self._batch and not any(partition.count_messages() for partition in self.partitions.values())
        self.fetch(POLL_S if is_idle else 0, 1)

        # The offsets of a recreated topic would look like gaps, so each step checks it first.
        if not (self.check_topic() and self.begin_partitions()):
            return
        self.commit_if_due()
        if not self._batch:
            self._fill()
        # Messages of a topic that was created during the fetch would get the ids of the old one.
        if self._batch and not self.check_topic():
            return
        if time.monotonic() - self._surveyed_at > SURVEY_INTERVAL_S:
            self.survey()

        self.cause = ""
        until = time.monotonic() + SENDING_MAX_S
        while self._waiting:
            if time.monotonic() > until:
                return

            count = self.count_next(self._waiting)
            refused = self._send_or_split(self._waiting[:count])
            self._waiting[:count] = refused
            if self.cause:
                raise errors.Unavailable(self.cause)
            if refused:
                time.sleep(RETRY_S)
                return
        self._finish()

    def count_next(self, items: list[Item]) -> int:
        """Returns how many of the waiting items go into the next call."""
        return len(items)

    def survey(self) -> None:
        self.ends = self.observer.read_ends()
        self._surveyed_at = time.monotonic()

    def _fill(self) -> None:
        size = 0
        for item in self.take():
            self._batch.append(item)
            if item.body is not None:
                self._waiting.append(item)
            size += item.size
            if size >= BATCH_BYTES or len(self._batch) >= self.options.batch:
                return

    def _send_or_split(self, items: list[Item]) -> list[Item]:
        """Halves a batch that a node refuses as a whole, until it fits or one bad message remains."""
        try:
            return self.send(items) if items else []
        except errors.Unavailable as error:
            self.cause = error.code or error.detail
            return items
        except errors.InvalidRequest as error:
            if len(items) == 1:
                items[0].error = error
                return []
        half = len(items) // 2
        waiting = self._send_or_split(items[:half])
        return waiting + items[half:] if waiting else self._send_or_split(items[half:])

    def _finish(self) -> None:
        for item in self._batch:
            self._count_unreadable(item)

        for item in self._batch:
            if item.error:
                self.log.warning("bad message place=%s code=%s", name_place(item.place), item.error.code)
                self.publish(self.options.faults, name_place(item.place), item.place | show_error(item.error))
                self.status.values["faults_total"] += 1

        self.status.values["messages_total"] += len(self._batch)
        self._batch = []
        for partition in self.partitions.values():
            partition.finish(self.unreadable)

    def _count_unreadable(self, item: Item) -> None:
        error = item.error
        if isinstance(error, errors.InvalidRequest) and error.code not in (DECISION_NOT_FOUND, UNIT_FULL):
            self.unreadable += 1
            if 0 < self.options.unreadable_max <= self.unreadable:
                raise Stopped(
                    f"{self.unreadable} messages in a row are unreadable, so this batch is not committed. The last is "
                    f"{name_place(item.place)}: {show_error(error)}. Correct the flow, --map or --schema-registry, "
                    "move the group back to the first fault, and give --resend-all. "
                    "Or pass over them with --unreadable-max 0"
                )
        elif item.body is not None:
            self.unreadable = 0
