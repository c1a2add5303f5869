"""Questions to the brokers about a topic. They have their own connections, on which no fetch waits before them."""

import dataclasses
import json
import threading
from dataclasses import dataclass
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, OFFSET_END, Consumer, KafkaException, TopicCollection, TopicPartition
from confluent_kafka.admin import AdminClient

BROKER_TIMEOUT_S = 5
# The id of the cluster stands in where brokers give a topic none, as before Kafka 2.8.
CLUSTER_PREFIX = "cluster."
NO_ID = "A" * 22


def is_other_topic(one: str, other: str) -> bool:
    """A topic that gets its first id in an upgrade of the brokers is still the same."""
    return one != other and one.startswith(CLUSTER_PREFIX) == other.startswith(CLUSTER_PREFIX)


@dataclass(frozen=True)
class Commit:
    """A group's offset in a partition, with the bridge's notes. A commit by another program has no `topic_id`."""

    offset: int
    topic_id: str = ""
    # The newest Kafka timestamp before the offset, and the time of the last request.
    timestamp_ms: int = 0
    time_ms: int = 0
    # The unreadable messages in a row, so that each restart does not commit more of them.
    unreadable: int = 0
    # Whether the group was moved back or is new, and has not reached Verdict's offset yet.
    is_replay: bool = False

    def encode(self) -> str:
        return json.dumps(dataclasses.asdict(self))

    @classmethod
    def decode(cls, stored: TopicPartition) -> "Commit":
        try:
            notes = json.loads(stored.metadata or "")
            commit = cls(*(notes[field.name] for field in dataclasses.fields(cls)))
        except (ValueError, TypeError, KeyError):
            return cls(stored.offset)
        # A tool that moves the offset may keep the notes.
        return commit if commit.offset == stored.offset else cls(stored.offset)


class Observer:
    """Reads the state of a topic and of a group, which it never joins. Each method can raise `KafkaException`."""

    def __init__(self, topic: str, group: str, settings: dict[str, Any]) -> None:
        self.topic = topic
        self.topic_id = ""
        self.partitions: list[int] = []
        self._with_leader: list[int] = []
        self.group = group
        # Keeps the clients open while the thread of the lag uses them.
        self._closing = threading.Lock()
        # The consumer logs each failed connection already.
        self._settings = {"log_level": 2, "allow.auto.create.topics": False, **settings}
        self._open()

    def _open(self) -> None:
        settings = {**self._settings, "group.id": self.group, "enable.auto.commit": False}
        self._admin = AdminClient(self._settings)
        self._stable = Consumer(settings)
        self._unstable = Consumer({**settings, "isolation.level": "read_uncommitted"})
        self._is_open = True

    def close(self) -> None:
        with self._closing:
            self._is_open = False
        self._stable.close()
        self._unstable.close()
        del self._admin

    def serve_callbacks(self) -> None:
        """Lets the clients report errors and renew their tokens."""
        for client in (self._admin, self._stable, self._unstable):
            client.poll(0)

    def describe(self) -> None:
        """Reads the topic's id and partitions."""
        topic_id = self._describe_by_id() if self._may_have_id() else NO_ID
        if topic_id == NO_ID:
            topic_id = self._describe_by_name()

        if self.topic_id not in ("", topic_id):
            # librdkafka keeps the leader epochs of the deleted topic, and ignores the lower ones of the new topic.
            self.close()
            self._open()
        self.topic_id = topic_id

    def _may_have_id(self) -> bool:
        if self.topic_id:
            return not self.topic_id.startswith(CLUSTER_PREFIX)
        # librdkafka asks only the controller for an id, and not every broker names one.
        cluster = self._admin.list_topics(self.topic, BROKER_TIMEOUT_S)
        return cluster.controller_id in cluster.brokers

    def _describe_by_id(self) -> str:
        asked = self._admin.describe_topics(TopicCollection([self.topic]), request_timeout=BROKER_TIMEOUT_S)
        topic = asked[self.topic].result()
        self.partitions = [partition.id for partition in topic.partitions]
        self._with_leader = [it.id for it in topic.partitions if it.leader is not None and it.leader.id >= 0]
        # Kafka's own tools print this form.
        return str(topic.topic_id).replace("+", "-").replace("/", "_")

    def _describe_by_name(self) -> str:
        cluster = self._admin.list_topics(self.topic, BROKER_TIMEOUT_S)
        topic = cluster.topics[self.topic]
        if topic.error:
            raise KafkaException(topic.error)
        self.partitions = list(topic.partitions)
        self._with_leader = [number for number, partition in topic.partitions.items() if partition.leader >= 0]
        return f"{CLUSTER_PREFIX}{cluster.cluster_id}"

    def read_beginnings(self) -> dict[int, int]:
        return self._read_offsets(self._stable, OFFSET_BEGINNING)

    def read_stable_ends(self) -> dict[int, int]:
        """Returns how far the bridge can read now: an open transaction hides all messages behind it."""
        return self._read_offsets(self._stable, OFFSET_END)

    def read_ends(self) -> dict[int, int]:
        return self._read_offsets(self._unstable, OFFSET_END)

    def read_waiting(self) -> dict[int, range] | None:
        """Returns the offsets that the group has not committed, if all are known. Another thread may call it."""
        with self._closing:
            if not (self._is_open and self.topic_id):
                return None
            ends = self.read_ends()
            starts = self.read_beginnings()
            commits = self.read_commits()

        if not ends.keys() == starts.keys() == set(self.partitions):
            return None
        return {at: range(max(starts[at], commits.get(at, Commit(0)).offset), end) for at, end in ends.items()}

    def _read_offsets(self, consumer: Consumer, which: int) -> dict[int, int]:
        """Leaves out partitions without a leader."""
        asked = [TopicPartition(self.topic, number, which) for number in self._with_leader]
        offsets = {}
        try:
            found = consumer.offsets_for_times(asked, BROKER_TIMEOUT_S) if asked else []
            offsets = {it.partition: it.offset for it in found if not it.error and it.offset >= 0}
        finally:
            # This client fetches nothing, so it detects neither new leaders nor added partitions by itself.
            if len(offsets) < len(asked):
                consumer.list_topics(self.topic, BROKER_TIMEOUT_S)
        return offsets

    def find_offset(self, partition: int, timestamp_ms: int) -> int:
        """Returns the first offset with at least this timestamp, or a negative number."""
        [found] = self._stable.offsets_for_times(
            [TopicPartition(self.topic, partition, timestamp_ms)], BROKER_TIMEOUT_S
        )
        return OFFSET_END if found.error else found.offset

    def read_commits(self) -> dict[int, Commit]:
        """Leaves out commits that were meant for a deleted topic of this name."""
        asked = [TopicPartition(self.topic, number) for number in self.partitions]
        commits = {}
        for stored in self._stable.committed(asked, BROKER_TIMEOUT_S):
            if stored.error:
                raise KafkaException(stored.error)
            commit = Commit.decode(stored)
            if commit.offset >= 0 and not is_other_topic(commit.topic_id or self.topic_id, self.topic_id):
                commits[stored.partition] = commit
        return commits
