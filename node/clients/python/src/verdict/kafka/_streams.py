"""A stream of the cluster as a topic.

The bridge that gets partition 0 of that topic publishes, and its commit there carries the cursor. So bridges need no
disk, and another one takes over.
"""

from typing import Literal

from confluent_kafka import KafkaException, TopicPartition

from verdict import errors
from verdict.kafka._connection import BROKER_TIMEOUT_S, POLL_S, Connection
from verdict.kafka._messages import show_case, show_decision

PAGE_ITEMS = 1_000


class Stream(Connection):
    """Publishes resolutions or records at least once."""

    # None until it is read from the group, and empty before the first page.
    _cursor: str | None = None
    _committed: str | None = None
    _has_more = False

    def forget(self, partitions: set[int]) -> None:
        if 0 in partitions:
            self._cursor = None
            self._has_more = False

    def step(self) -> None:
        self.poll(0 if self._has_more else POLL_S)
        self._has_more = False
        assigned = self.consumer.assignment()
        self.consumer.pause(assigned)
        if all(it.partition != 0 for it in assigned):
            return
        if self._cursor is None:
            self._read_cursor()
            return
        try:
            self._cursor = self._publish_page()
        except errors.Unavailable as error:
            self.log.warning("paused cause=%s", error.code or error.detail)
        if self._cursor != self._committed and self.commit([TopicPartition(self.topic, 0, 0, self._cursor)]):
            self._committed = self._cursor

    def _read_cursor(self) -> None:
        try:
            [stored] = self.consumer.committed([TopicPartition(self.topic, 0)], BROKER_TIMEOUT_S)
            if stored.error:
                raise KafkaException(stored.error)
            self._cursor = self._committed = stored.metadata or ""
        except KafkaException as error:
            self.report(error.args[0])

    def _publish_page(self) -> str:
        kind: Literal["decisions", "resolutions"] = "decisions" if self.name == "records" else "resolutions"
        page = self.client.stream(kind, self._cursor or None, flow=self.options.flow, limit=PAGE_ITEMS)
        if reason := page["flows_left_out"].get(self.options.flow):
            raise errors.WrongRegion(f"the node may not pass on the {kind} of this flow: {reason}")
        if page["has_gap"]:
            self.log.error("some %s expired or were lost before the bridge read them", kind)
            if self.options.faults:
                self.publish(self.options.faults, self.topic, {"topic": self.topic, "error": "gap"})
        for item in page["items"]:
            if kind == "resolutions":
                self.publish(self.topic, item["unit_hash"] or item["id"], show_case(item))
            else:
                decision = show_decision(item["decision"])
                self.publish(self.topic, decision["request_id"] or decision["decision_id"], decision)
        self._has_more = page["more"]
        return page["cursor"]
