"""A stream of the cluster as a topic.

The bridge that gets partition 0 of that topic publishes, and its commit there carries the cursor. So bridges need no
disk, and another one takes over.
"""

from typing import Literal

from confluent_kafka import KafkaException, TopicPartition

from verdict import errors
from verdict.kafka._connection import POLL_S, Connection
from verdict.kafka._messages import show_case, show_decision
from verdict.kafka._observer import BROKER_TIMEOUT_S

PAGE_ITEMS = 1_000


class Stream(Connection):
    """Publishes resolutions or records at least once."""

    # None until it is read from the group, and empty before the first page.
    _cursor: str | None = None
    _committed: object = None
    _has_more = False

    def forget(self, partitions: set[int]) -> None:
        if 0 in partitions:
            self._cursor = None
            self._has_more = False

    def step(self) -> None:
        self.poll(0 if self._has_more else POLL_S)
        self._has_more = False
        self.consumer.pause(self.consumer.assignment())
        self.observer.describe()

        assigned = self.list_assigned()
        if 0 in assigned:
            if self._cursor is None:
                self._cursor = self._read_cursor()
            self._cursor = self._publish_page()
        self._commit_ends(assigned)

    def _read_cursor(self) -> str:
        [stored] = self.consumer.committed([TopicPartition(self.topic, 0)], BROKER_TIMEOUT_S)
        if stored.error:
            raise KafkaException(stored.error)
        return stored.metadata or ""

    def _commit_ends(self, assigned: set[int]) -> None:
        """The group reads nothing, and would show a growing lag at any other offsets."""
        self.flush()
        ends = {number: end for number, end in self.observer.read_ends().items() if number in assigned}
        cursors = {0: self._cursor or ""}
        offsets = [TopicPartition(self.topic, number, end, cursors.get(number, "")) for number, end in ends.items()]

        state = (self.observer.topic_id, self._cursor, ends)
        if offsets and state != self._committed and self.commit(offsets):
            self._committed = state

    def _publish_page(self) -> str:
        kind: Literal["decisions", "resolutions"] = "decisions" if self.name == "records" else "resolutions"
        page = self.client.stream(kind, self._cursor or None, flow=self.options.flow, limit=PAGE_ITEMS)
        if reason := page["flows_left_out"].get(self.options.flow):
            raise errors.WrongRegion(f"the node may not pass on the {kind} of this flow: {reason}")
        if page["has_gap"]:
            self.log.error("some %s expired or were lost before the bridge read them", kind)
            self.status.values["gaps_total"] += 1
            if self.options.faults:
                self.publish(self.options.faults, self.topic, {"topic": self.topic, "error": "gap"})
        for item in page["items"]:
            if kind == "resolutions":
                self.publish(self.topic, item["unit_hash"] or item["id"], show_case(item))
            else:
                decision = show_decision(item["decision"])
                self.publish(self.topic, decision["request_id"] or decision["decision_id"], decision)
        self.status.values["messages_total"] += len(page["items"])
        self._has_more = page["more"]
        return page["cursor"]
