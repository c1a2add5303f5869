"""The outcomes that Kafka has and Verdict lacks. Requests do not wait for them, because they can wait for requests."""

import math

from confluent_kafka import KafkaException

from verdict.kafka._messages import Item
from verdict.kafka._observer import Commit, Observer
from verdict.kafka._order import Horizon, Remainder

# A failing question can take seconds, in which no request is decided.
FAILURE_PAUSE_MS = 15_000


class PendingOutcomes:
    """Watches the group that reports outcomes, whichever bridges have its partitions."""

    def __init__(self, observer: Observer, backlog_ms: float) -> None:
        self._observer = observer
        self._horizon = Horizon(backlog_ms)
        self._failed_ms: int | None = None

    def survey(self, now_ms: int) -> None:
        if self._failed_ms is not None and 0 <= now_ms - self._failed_ms < FAILURE_PAUSE_MS:
            return

        try:
            self._horizon.update(self._read_remainders(), now_ms)
            self._failed_ms = None
        except KafkaException:
            # The reader of that topic reports the cause.
            self._failed_ms = now_ms

    def _read_remainders(self) -> dict[int, Remainder]:
        self._observer.describe()
        ends = self._observer.read_ends()
        commits = self._observer.read_commits()

        remainders = {}
        for number in self._observer.partitions:
            commit = commits.get(number, Commit(0))
            remainders[number] = Remainder(commit.offset, ends.get(number, math.inf), commit.time_ms)
        return remainders

    def may_precede(self, request: Item, now_ms: int) -> bool:
        return self._failed_ms is not None or self._horizon.may_lack_earlier(request, now_ms)
