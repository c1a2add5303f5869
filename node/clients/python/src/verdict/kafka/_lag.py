"""The lag of a group. It has its own thread, because it matters most while the reader waits in a call."""

import math
import threading
import time
from dataclasses import dataclass

from confluent_kafka import KafkaException

from verdict.kafka._health import Status
from verdict.kafka._observer import Observer

INTERVAL_S = 2
SAMPLES_MAX = 200


@dataclass
class Sample:
    """The offsets of each partition that were not committed at one time."""

    at_s: float
    waiting: dict[int, range]

    def overlaps(self, waiting: dict[int, range]) -> bool:
        return any(waiting.get(number) and waiting[number].start in then for number, then in self.waiting.items())


class Lag:
    """Asks only the brokers, so it includes partitions that no bridge reads."""

    def __init__(self, observer: Observer, status: Status) -> None:
        self._observer = observer
        self._values = status.values
        self._samples: list[Sample] = []

    def run(self, stop: threading.Event) -> None:
        while not stop.is_set():
            self.measure(time.monotonic())
            stop.wait(INTERVAL_S)

    def measure(self, now_s: float) -> None:
        try:
            waiting = self._observer.read_waiting()
        except KafkaException:
            # The reader reports the cause.
            waiting = None
        if waiting is None:
            self._values.update(lag_messages=math.nan, lag_seconds=math.nan)
            return

        kept = self._samples if len(self._samples) < SAMPLES_MAX else self._samples[::2]
        self._samples = [sample for sample in kept if sample.overlaps(waiting)]
        self._samples.append(Sample(now_s, waiting))

        self._values["lag_messages"] = sum(map(len, waiting.values()))
        self._values["lag_seconds"] = round(now_s - self._samples[0].at_s)
