"""The reading of a topic: where each partition begins, its messages in the order of time, and the commit."""

import abc
import dataclasses
import math
import time
from collections.abc import Iterator
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Message, TopicPartition

from verdict.kafka._connection import POLL_S, Connection
from verdict.kafka._messages import Item, name_place
from verdict.kafka._nodes import Memory
from verdict.kafka._observer import Commit
from verdict.kafka._order import STALL_S, Partition, merge

# Each commit is also an entry of Verdict's log.
COMMIT_INTERVAL_S = 0.5
BUFFER_BYTES = 128 << 20
FETCH_MESSAGES = 500
REJOIN_INTERVAL_S = 60
# After a longer time without a look at the topic, its last known end says too little.
UNWATCHED_S = 25
# Records last a day or more. So a younger message of a replay is sent again, and gets its first decision.
RESEND_MS = 23 * 3_600_000
LATEST = ("latest", "largest", "end")


def read_clock() -> int:
    return time.time_ns() // 1_000_000


class Reader(Connection):
    """Keeps the partitions of an input topic."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.partitions: dict[int, Partition] = {}
        self.memory = Memory(self.client, self.options.flow, "", self.status)
        self.ends: dict[int, int] = {}
        self.unreadable = 0
        self._reset = self.settings.get("auto.offset.reset", "").lower()
        self._committed: dict[int, Commit] = {}
        self._committed_at = -math.inf
        # What was left of partitions that have just been revoked. The cause may be the deletion of the topic.
        self._unfinished: dict[int, range] = {}
        self._has_reported_deletion = False
        self._watched_at = -math.inf

    @abc.abstractmethod
    def read(self, message: Message) -> Item:
        """Decodes a message."""

    def forget(self, partitions: set[int]) -> None:
        try:
            if not partitions.isdisjoint(self.partitions):
                self._commit_done()
        except KafkaException as error:
            self.report(error.args[0])
        finally:
            self._drop(partitions)

    def _drop(self, partitions: set[int]) -> None:
        for number in partitions & self.partitions.keys():
            partition = self.partitions.pop(number)
            self._unfinished[number] = range(partition.done.offset, max(partition.end or 0, self.ends.get(number, 0)))
            self._committed.pop(number, None)

    def fetch(self, seconds: float, count: int = FETCH_MESSAGES) -> None:
        for turn in range(count):
            if (message := self.poll(0 if turn else seconds)) is None:
                return
            number = message.partition() or 0
            # The seek of a new partition fetches such a message again.
            if (partition := self.partitions.get(number)) is None:
                return

            partition.add(message)
            if not partition.is_paused and self._has_buffered(partition, BUFFER_BYTES):
                self.consumer.pause([TopicPartition(self.topic, number)])
                partition.is_paused = True

    def _has_buffered(self, partition: Partition, total_bytes: int) -> bool:
        return len(partition.buffer) > 2 and partition.buffer_bytes > total_bytes // len(self.partitions)

    def check_topic(self) -> bool:
        """Returns whether the topic is the known one. If it is new, all state is dropped."""
        is_watched = time.monotonic() - self._watched_at < UNWATCHED_S
        try:
            self.observer.describe()
        except KafkaException as error:
            # A missing topic gets no messages.
            if is_watched and error.args[0].code() == KafkaError.UNKNOWN_TOPIC_OR_PART:
                self._watched_at = time.monotonic()
            raise
        self._watched_at = time.monotonic()

        if self.observer.topic_id == self.memory.topic_id:
            self._unfinished.clear()
            return True

        if self.memory.topic_id:
            self.log.warning("the topic was created again: topic=%s id=%s", self.topic, self.observer.topic_id)
            self._drop(set(self.partitions))
            self.ends = {}
            self._has_reported_deletion = bool(self._unfinished)
            while self._unfinished:
                number, lost = self._unfinished.popitem()
                self._report_gap(number, lost.start, lost.stop if is_watched else None, "deleted")
            self._rejoin()
        self.memory = Memory(self.client, self.options.flow, self.observer.topic_id, self.status)
        return False

    def _rejoin(self) -> None:
        """Replaces the consumer, which can keep a state in which it fetches nothing."""
        self.forget(self.list_assigned())
        self.consumer.close()
        self.join()

    def begin_partitions(self) -> bool:
        """Finds the start of each new partition that has a leader. Returns whether reading can begin."""
        new = self.list_assigned() - self.partitions.keys()
        if not new:
            return True

        remembered = self.memory.load()
        self._report_deletion()

        commits = self.observer.read_commits()
        beginnings = self.observer.read_beginnings()
        ends = self.observer.read_ends()

        is_first = not (remembered or self.memory.is_recreated)
        if is_first:
            # Without it, the partitions of another bridge would look as if they were added later.
            starts = self.observer.read_stable_ends() if self._reset in LATEST else beginnings
            self.memory.baseline = {number: Commit(starts[number]) for number in starts.keys() - commits.keys()}

        is_ready = True
        for number in new & beginnings.keys() & ends.keys():
            # All messages of a new partition or a recreated topic are due, so a later start is a gap.
            is_added = number not in commits and not is_first
            known = remembered.get(number, Commit(0) if is_added else None)
            try:
                self._begin(number, commits.get(number), known, range(beginnings[number], ends[number]))
            except KafkaException as error:
                if error.args[0].code() != KafkaError._STATE:
                    raise
                is_ready = False
        # After that time the other partitions go on, and this one counts as unreadable.
        return is_ready or time.monotonic() - self.assigned_at > STALL_S

    def _report_deletion(self) -> None:
        """Reports a topic that was recreated while the bridge was stopped. Its last offsets are gone with it."""
        if not self._has_reported_deletion:
            for number, offset in self.memory.deleted.items():
                self._report_gap(number, offset, None, "deleted")
            self._has_reported_deletion = True

    def _begin(self, number: int, commit: Commit | None, remembered: Commit | None, kept: range) -> None:
        start = self._choose_start(number, commit, kept)
        if start is None:
            return

        known = remembered or Commit(0)
        first = start
        if start < known.offset <= kept.stop:
            self.log.warning("replay partition=%d offset=%d done_before=%d", number, start, known.offset)
            first = max(start, min(known.offset, self._skip_repeats(number, known)))
        self.consumer.seek(TopicPartition(self.topic, number, first))

        # After a kill, the bridge's own commit can be behind Verdict's offset. That is no replay.
        notes = commit if commit and commit.topic_id else Commit(start, is_replay=start < known.offset)
        done = dataclasses.replace(notes, offset=first, topic_id=self.memory.topic_id)
        self.partitions[number] = Partition(
            done, known, first, first, timestamp_ms=done.timestamp_ms, time_ms=done.time_ms
        )
        self.unreadable = max(self.unreadable, done.unreadable)

        if commit and commit.offset > kept.stop:
            self._report_gap(number, start, commit.offset, "truncated")
        elif commit and (commit.topic_id or not remembered):
            self._report_loss(number, commit.offset, start, kept.start)
        elif remembered:
            self._report_loss(number, remembered.offset, start, kept.start)
        if first > start:
            self.report_repeats(number, start, first - start)

    def _choose_start(self, number: int, commit: Commit | None, kept: range) -> int | None:
        """Applies `auto.offset.reset` as librdkafka does. With `error`, a partition can have no start."""
        if commit and kept.start <= commit.offset <= kept.stop:
            return commit.offset
        if self._reset in LATEST:
            return self.observer.read_stable_ends().get(number)
        return None if self._reset == "error" else kept.start

    def _find_resend_time(self, remembered: Commit) -> int:
        """Returns the timestamp from which messages before the remembered offset are sent again."""
        return 0 if self.options.resend_all else min(remembered.timestamp_ms + 1, read_clock() - RESEND_MS)

    def _skip_repeats(self, number: int, remembered: Commit) -> int:
        return self.observer.find_offset(number, self._find_resend_time(remembered))

    def is_repeat(self, item: Item) -> bool:
        remembered = self.partitions[item.place["partition"]].remembered
        return item.place["offset"] < remembered.offset and item.timestamp_ms < self._find_resend_time(remembered)

    def report_repeats(self, number: int, first: int, count: int) -> None:
        """Publishes one fault for a partition's replay, because a skipped message may never have had a decision."""
        self.status.values["repeats_total"] += count
        partition = self.partitions[number]
        if partition.done.is_replay and not partition.has_reported_replay:
            partition.has_reported_replay = True
            self.log.warning("old messages of the replay are skipped, unless you give --resend-all")
            self._publish_range("replay", number, first, partition.remembered.offset, "too_old")

    def take(self) -> Iterator[Item]:
        """Yields the messages that the brokers have now. It ends early if they are slow, or partitions move."""
        ends = self.observer.read_stable_ends()
        for number, partition in self.partitions.items():
            partition.set_end(ends.get(number))
        self._check_partitions()

        assigned = self.list_assigned()
        until = time.monotonic() + POLL_S
        while True:
            yield from merge(self.partitions, self.read)

            starving = [partition for partition in self.partitions.values() if partition.is_starving()]
            if all(partition.is_stalled() for partition in starving) or time.monotonic() > until:
                return
            self._feed_starving()
            if self.list_assigned() != assigned:
                return

    def _feed_starving(self) -> None:
        self._resume()
        started = time.monotonic()
        self.fetch(POLL_S)

        starving = [TopicPartition(self.topic, number) for number, it in self.partitions.items() if it.is_starving()]
        for position in self.consumer.position(starving):
            partition = self.partitions[position.partition]
            partition.waited_s += min(time.monotonic() - started, POLL_S)
            # librdkafka reports each end only once, and a seek or a pause can drop that report.
            partition.fetched = max(partition.fetched, position.offset)

    def _resume(self) -> None:
        for number, partition in self.partitions.items():
            if partition.is_paused and not self._has_buffered(partition, BUFFER_BYTES // 2):
                self.consumer.resume([TopicPartition(self.topic, number)])
                partition.is_paused = False

    def _check_partitions(self) -> None:
        self._resume()
        readable = {number for number, partition in self.partitions.items() if not partition.is_stalled()}
        stalled = sorted(self.list_assigned() - readable)
        self.status.set_problem("partitions", f"cannot read the partitions {stalled}" if stalled else None)

        is_stuck = any(partition.waited_s > STALL_S for partition in self.partitions.values())
        if is_stuck and time.monotonic() - self.joined_at > REJOIN_INTERVAL_S:
            self._rejoin()

    def commit_if_due(self) -> None:
        if time.monotonic() - self._committed_at >= COMMIT_INTERVAL_S:
            self._commit_done()
            self._committed_at = time.monotonic()

    def _commit_done(self) -> None:
        """Stores the progress of finished batches: first their results, then in Verdict, then in the group."""
        self._report_jumps()
        self.flush()

        done = {number: partition.done for number, partition in self.partitions.items() if not partition.jumps}
        self.memory.save(done)
        changed = [
            TopicPartition(self.topic, number, commit.offset, commit.encode())
            for number, commit in done.items()
            if commit != self._committed.get(number)
        ]
        if changed and self.commit(changed):
            self._committed.update(done)

    def _report_jumps(self) -> None:
        """Transactions and compaction leave offsets out too. Only those before the partition's beginning are lost."""
        if not any(partition.jumps for partition in self.partitions.values()):
            return
        beginnings = self.observer.read_beginnings()
        for number in beginnings.keys() & self.partitions.keys():
            partition = self.partitions[number]
            for expected, found in partition.jumps:
                if found < expected:
                    self._report_gap(number, found, expected, "truncated")
                elif expected < beginnings[number]:
                    end = found if self._reset in LATEST else min(found, beginnings[number])
                    self._report_loss(number, expected, end, beginnings[number])
            partition.jumps.clear()

    def _report_loss(self, number: int, first: int, end: int, beginning: int) -> None:
        # Messages that expired after their decision are no gap.
        first = max(first, self.partitions[number].remembered.offset)
        self._report_gap(number, first, min(end, beginning), "expired")
        self._report_gap(number, max(first, beginning), end, "skipped")

    def _report_gap(self, number: int, first: int, end: int | None, cause: str) -> None:
        if end is None or first < end:
            self.status.values["gaps_total"] += 1
            self._publish_range("gap", number, first, end, cause)

    def _publish_range(self, error: str, number: int, first: int, end: int | None, cause: str) -> None:
        place = {"topic": self.topic, "partition": number, "offset": first}
        self.log.error("%s place=%s end_offset=%s cause=%s", error, name_place(place), end, cause)
        fault = {**place, "code": None, "error": error, "faults": [], "end_offset": end, "cause": cause}
        self.publish(self.options.faults, name_place(place), fault)
