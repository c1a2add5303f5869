"""The calls of Verdict that only the bridge makes, and Verdict's memory of a topic."""

import copy
import functools
import math
import time
from collections.abc import Mapping
from typing import Any

from verdict import Client, _replies, errors
from verdict._calls import _path
from verdict.kafka._health import Status
from verdict.kafka._observer import CLUSTER_PREFIX, Commit, is_other_topic

# Nodes decide without a leader, so the bridge does not wait long for one.
SAVE_TIMEOUT_S = 2
SAVE_PAUSE_S = 10
ROUTE_CHECK_S = 60
# The responses of a proxy that passes only some routes.
NO_ROUTE = (403, 404, 405)


class BridgeClient(Client):
    def decide_in_order(self, flow: str, bodies: list[Any], **options: bool) -> Any:
        """Returns a decision or an error for each request, and repeats no single item."""
        path = _path("/v1/decisions/{}:batch", flow, **{name: value or None for name, value in options.items()})
        read = functools.partial(_replies.read_batch, flow, [body["request_id"] for body in bodies])
        return self._run(self._nodes.send("POST", path, {"items": bodies}, time.monotonic() + self._timeout, read))

    def leave_node(self) -> None:
        self._nodes._leave(self._nodes.current)

    def list_offsets(self, flow: str) -> list[Any]:
        listed = self._run(self._send("GET", _path("/v1/offsets/{}", flow), has="topics"))
        return [topic["offsets"] for topic in listed["topics"]]

    def save_offsets(self, flow: str, body: object) -> None:
        read = functools.partial(_replies.read_object, "offsets")
        # Each attempt at another node would make the bridge decide there, with windows that lag.
        nodes = copy.copy(self._nodes)
        self._run(nodes.send("POST", _path("/v1/offsets/{}", flow), body, time.monotonic() + SAVE_TIMEOUT_S, read))


class Memory:
    """The offsets of one topic in Verdict. A proxy may block their route."""

    def __init__(self, client: BridgeClient, flow: str, topic_id: str, status: Status) -> None:
        self.topic_id = topic_id
        self.is_supported = False
        self.is_recreated = False
        # The offsets of the deleted topic of this name, until the new one has any.
        self.deleted: dict[int, int] = {}
        # The start of each partition when the flow first read the topic. It goes with the first write.
        self.baseline: dict[int, Commit] = {}
        self._client = client
        self._flow = flow
        self._status = status
        self._saved: dict[int, Commit] = {}
        self._paused_until = -math.inf

    def load(self) -> dict[int, Commit]:
        try:
            topics = self._client.list_offsets(self._flow)
        except errors.VerdictError as error:
            if error.status not in NO_ROUTE:
                raise
            self._status.log.warning("Verdict stores no offsets, so a replay can count twice: %s", error)
            self._paused_until = time.monotonic() + ROUTE_CHECK_S
            return {}

        self.is_supported = True
        by_id = {topic["topic_id"]: topic for topic in topics if topic["topic"] == self._status.topic}
        own = by_id.get(self.topic_id)
        self.deleted = {}
        if own is None:
            earlier = [topic for other, topic in by_id.items() if is_other_topic(other, self.topic_id)]
            self.is_recreated = bool(earlier)
            # Another id of the cluster shows a move, and no deletion.
            if earlier and not self.topic_id.startswith(CLUSTER_PREFIX):
                self.deleted = {stored["partition"]: stored["offset"] for stored in earlier[0]["partitions"]}
            if self.is_recreated:
                self._status.log.warning("an earlier topic had this name, so ids end with :%s", self.topic_id)
            return {}

        self.is_recreated = own["is_recreated"]
        return {it["partition"]: Commit(it["offset"], self.topic_id, it["timestamp_ms"]) for it in own["partitions"]}

    def save(self, commits: Mapping[int, Commit]) -> None:
        """Stores what has changed. After a failure, a later call does."""
        partitions = [
            {"partition": number, "offset": commit.offset, "timestamp_ms": commit.timestamp_ms}
            for number, commit in {**self.baseline, **commits}.items()
            if commit != self._saved.get(number)
        ]
        if not partitions or time.monotonic() < self._paused_until:
            return

        try:
            if not self.is_supported:
                self.load()
                return
            topic = {"topic": self._status.topic, "topic_id": self.topic_id, "is_recreated": self.is_recreated}
            self._client.save_offsets(self._flow, {**topic, "partitions": partitions})
            self._saved.update(commits)
            self.baseline = {}
        except errors.VerdictError as error:
            self._status.log.warning("Verdict did not store the offsets: %s", error)
            self._status.values["save_failures_total"] += 1
            self._paused_until = time.monotonic() + SAVE_PAUSE_S
