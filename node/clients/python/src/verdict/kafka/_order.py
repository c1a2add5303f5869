"""The order of time across partitions, without IO.

Kafka delivers a backlog one partition after another. A window whose key is not that of the partitions would then lack
the earlier events of the others. So a bridge merges its own partitions, and marks what others may hold back.
"""

import heapq
import math
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from confluent_kafka import Message

from verdict.kafka._messages import Item
from verdict.kafka._observer import Commit

# The memory of a message beside its value.
OVERHEAD_BYTES = 500
# The time for which all partitions wait for one that has messages, and delivers none.
STALL_S = 10
# Producers' clocks and batches differ by this much, in live traffic too.
JITTER_MS = 1_000


@dataclass
class Partition:
    """A partition of this bridge."""

    # The progress of the last finished batch, and what Verdict remembered at the assignment.
    done: Commit
    remembered: Commit
    # The offsets after the last taken and the last fetched message, and the end that can be read.
    offset: int
    fetched: int
    end: int | None = None
    # The messages that were fetched before that end was read. The brokers may have lost them since.
    seen_count: int = 0
    timestamp_ms: int = 0
    time_ms: int = 0
    # Messages are decoded only when their turn is near, because they then take much more memory.
    buffer: deque[Message] = field(default_factory=deque)
    buffer_bytes: int = 0
    heads: deque[Item] = field(default_factory=deque)
    is_paused: bool = False
    has_reported_replay: bool = False
    waited_s: float = 0
    # Each expected offset that did not come, with the offset that came in its place.
    jumps: list[tuple[int, int]] = field(default_factory=list)

    def add(self, message: Message) -> None:
        self.waited_s = 0
        # The end of a partition can lie after its last message, behind the marker of a transaction.
        self.fetched = message.offset() or 0
        if not message.error():
            self.fetched += 1
            self.buffer.append(message)
            self.buffer_bytes += len(message) + OVERHEAD_BYTES

    def count_messages(self) -> int:
        return len(self.heads) + len(self.buffer)

    def is_stalled(self) -> bool:
        return self.end is None or self.waited_s > STALL_S

    def is_starving(self) -> bool:
        """Returns whether the brokers have a message that the merge needs."""
        return self.count_messages() < 2 and self.fetched < (self.end or 0)

    def find_turn(self, read: Callable[[Message], Item]) -> int | None:
        """Returns the time at which the next message is due. One wrong clock must not hold back a whole partition."""
        while self.buffer and len(self.heads) < 2:
            self.heads.append(read(self.buffer[0]))
            self.buffer_bytes -= len(self.buffer.popleft()) + OVERHEAD_BYTES

        if not self.heads:
            self._move_to(self.fetched)
            return None
        # Other partitions may have got earlier messages too since the ends were read.
        if self.heads[0].place["offset"] >= (self.end or 0) and self.seen_count <= 0:
            return None
        return min(item.time_ms for item in self.heads)

    def set_end(self, end: int | None) -> None:
        self.end = end
        self.seen_count = self.count_messages()
        if not self.is_starving():
            self.waited_s = 0

    def take(self, turn_ms: int) -> Item:
        item = self.heads.popleft()
        self._move_to(item.place["offset"])
        self.offset += 1
        self.seen_count -= 1
        self.timestamp_ms = max(self.timestamp_ms, item.timestamp_ms)
        self.time_ms = turn_ms or self.time_ms
        return item

    def _move_to(self, offset: int) -> None:
        if offset != self.offset:
            self.jumps.append((self.offset, offset))
            self.offset = offset

    def finish(self, unreadable: int) -> None:
        if self.offset >= self.remembered.offset:
            self.timestamp_ms = max(self.timestamp_ms, self.remembered.timestamp_ms)
        is_replay = self.done.is_replay and self.offset < self.remembered.offset
        self.done = Commit(self.offset, self.done.topic_id, self.timestamp_ms, self.time_ms, unreadable, is_replay)


def merge(partitions: Mapping[int, Partition], read: Callable[[Message], Item]) -> Iterator[Item]:
    """Takes messages by time, until all are at their ends or a partition must be fetched."""
    turns: list[tuple[int, int]] = []
    changed = list(partitions)
    while True:
        for number in changed:
            partition = partitions[number]
            if partition.is_starving() and not partition.is_stalled():
                return
            if (turn_ms := partition.find_turn(read)) is not None:
                heapq.heappush(turns, (turn_ms, number))
        if not turns:
            return

        turn_ms, number = heapq.heappop(turns)
        changed = [number]
        item = partitions[number].take(turn_ms)
        item.turn_ms = turn_ms
        yield item


@dataclass(frozen=True)
class Remainder:
    """Undecided messages that the merge cannot get: those of another bridge, or behind an open transaction."""

    offset: int
    end: float
    # The time of the last request before them.
    time_ms: int


class Horizon:
    """The time from which requests may lack earlier ones. Live traffic may lag by `backlog_ms` without a mark."""

    def __init__(self, backlog_ms: float) -> None:
        self._backlog_ms = backlog_ms
        # For each partition: an end that it has yet to reach, and since when.
        self._targets: dict[int, tuple[float, float]] = {}
        self._for_backlog = math.inf
        self._for_all = math.inf
        self._newest_ms = 0
        # The latest time that another bridge may have decided. None if this one has all partitions.
        self._foreign_ms: float | None = None

    def is_old(self, time_ms: float, now_ms: int) -> bool:
        return now_ms - time_ms > self._backlog_ms

    def update(self, remainders: Mapping[int, Remainder], now_ms: int) -> None:
        self._for_backlog = math.inf
        self._for_all = math.inf
        for number, remainder in remainders.items():
            # At the first look, nothing shows for how long the messages have waited.
            target, since_ms = self._targets.get(number, (remainder.end, remainder.time_ms))
            if remainder.offset >= target or remainder.end < target:
                target, since_ms = remainder.end, now_ms
            self._targets[number] = target, since_ms

            if remainder.offset < remainder.end and self.is_old(remainder.time_ms, now_ms):
                self._for_backlog = min(self._for_backlog, remainder.time_ms)
                if self.is_old(since_ms, now_ms):
                    self._for_all = min(self._for_all, remainder.time_ms)

    def note_decided(self, own: list[Commit], foreign: list[Remainder], now_ms: int) -> None:
        """Notes the progress of earlier owners and of other bridges, because a window also counts later requests."""
        for commit in own:
            if (time_ms := min(commit.time_ms, commit.timestamp_ms)) <= now_ms:
                self._newest_ms = max(self._newest_ms, time_ms)

        # A bridge decides before it commits.
        times = (math.inf if other.offset < other.end else other.time_ms for other in foreign)
        self._foreign_ms = max(times, default=None)

    def may_be_overtaken(self, item: Item, now_ms: int) -> bool:
        """Returns whether another bridge may decide later requests first. In a backlog, no commit rules that out."""
        if self._foreign_ms is None or not self.is_old(item.time_ms, now_ms):
            return False
        return self.is_old(item.timestamp_ms, now_ms) or item.time_ms < self._foreign_ms

    def check_order(self, item: Item, now_ms: int) -> bool:
        """Returns whether a request is in order. Call it once for each, as they are decided."""
        is_late = item.time_ms < self._newest_ms - JITTER_MS and self.is_old(item.timestamp_ms, now_ms)
        is_early = 0 < item.turn_ms < item.time_ms - JITTER_MS and self.is_old(self._newest_ms, now_ms)
        self._newest_ms = max(self._newest_ms, min(item.turn_ms, now_ms))

        return not (self.may_lack_earlier(item, now_ms) or is_late or is_early)

    def may_lack_earlier(self, item: Item, now_ms: int) -> bool:
        return item.time_ms >= (self._for_backlog if self.is_old(item.time_ms, now_ms) else self._for_all)
