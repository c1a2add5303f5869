"""The clients of one direction. An offset is committed only after the brokers have its results."""

import abc
import argparse
import json
import threading
import time
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from verdict import errors
from verdict.kafka._health import Status
from verdict.kafka._nodes import BridgeClient
from verdict.kafka._observer import BROKER_TIMEOUT_S, Observer

POLL_S = 0.5
# A group waits 45 s for a member that was killed.
JOIN_MAX_S = 60
CLOSE_MAX_S = 15
CONSUMER_DEFAULTS = {
    "auto.offset.reset": "earliest",
    # A new topic or partition would otherwise stay unread for five minutes.
    "topic.metadata.refresh.interval.ms": 10_000,
    # The merge waits for each partition, and a full queue would otherwise delay its fetch by a second.
    "fetch.queue.backoff.ms": 100,
}
CONSUMER_SETTINGS = {"enable.auto.commit": False, "enable.partition.eof": True}
PRODUCER_SETTINGS = {"enable.idempotence": True}
FIXED_SETTINGS = {"bootstrap.servers", "group.id", *CONSUMER_SETTINGS, *PRODUCER_SETTINGS}
# The consumer would skip such messages, and the next commit would lose them.
UNREADABLE = (KafkaError._BAD_COMPRESSION, KafkaError._BAD_MSG, KafkaError._NOT_IMPLEMENTED)


class Stopped(Exception):
    """A failure that ends the bridge, because only a person can correct it."""


def check_passing(error: KafkaError, source: Observer) -> None:
    """Raises an error that cannot pass. The brokers' text names neither the topic nor the group."""
    if error.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED:
        raise Stopped(f"the bridge needs the right READ on the topic {source.topic}: {error}")
    if error.code() == KafkaError.GROUP_AUTHORIZATION_FAILED:
        raise Stopped(f"the bridge needs the right READ on the group {source.group}: {error}")
    if error.fatal() or error.code() in UNREADABLE:
        raise Stopped(f"cannot read the topic {source.topic}: {error}")


class Connection(abc.ABC):
    """A member of a consumer group. `name` is the option that has its topic."""

    def __init__(self, name: str, client: BridgeClient, options: argparse.Namespace, settings: dict[str, Any]) -> None:
        self.name = name
        self.client = client
        self.options = options
        self.topic: str = getattr(options, name)
        self.status = Status(name, self.topic, options.timeout + 2 * BROKER_TIMEOUT_S)
        self.log = self.status.log
        self.settings = settings
        self._group = options.group if name == "requests" else f"{options.group}-{name}"
        self._failure: str | None = None
        self._login_failure: str | None = None
        self.assigned_at = time.monotonic()

        self._observers: list[Observer] = []
        self.observer = self.observe(self.topic, self._group)
        self._producer = Producer({**settings, **PRODUCER_SETTINGS})
        self.join()

    def observe(self, topic: str, group: str) -> Observer:
        observer = Observer(topic, group, self.settings)
        self._observers.append(observer)
        return observer

    def join(self) -> None:
        own = {"group.id": self._group, "error_cb": self._on_error}
        self.joined_at = time.monotonic()
        self._outside_since: float | None = self.joined_at
        self.consumer = Consumer({**CONSUMER_DEFAULTS, **self.settings, **CONSUMER_SETTINGS, **own})
        self.consumer.subscribe([self.topic], on_assign=self._on_assign, on_revoke=self._on_revoke)

    @abc.abstractmethod
    def step(self) -> None:
        """Polls, and handles one batch. It can be repeated after an exception."""

    @abc.abstractmethod
    def forget(self, partitions: set[int]) -> None:
        """Drops the state of partitions. Their next owner begins at the last commit."""

    def list_assigned(self) -> set[int]:
        return {assigned.partition for assigned in self.consumer.assignment()}

    def run(self, stop: threading.Event) -> None:
        try:
            while not stop.is_set():
                problem = self._try_step()
                self.status.set_problem("step", problem)
                self.status.stepped_at = time.monotonic()
                self._check_membership()
                if problem:
                    stop.wait(POLL_S)
            self.forget(self.list_assigned())
        finally:
            # librdkafka can hang while it destroys a client, and the process must still end.
            closing = threading.Thread(target=self._close, daemon=True)
            closing.start()
            closing.join(CLOSE_MAX_S)
            if closing.is_alive():
                self.log.warning("the clients of Kafka did not close: topic=%s", self.topic)

    def _close(self) -> None:
        try:
            self.consumer.close()
        except (Stopped, KafkaException) as error:
            self.log.warning("the last commit failed: %s", error)

        for observer in self._observers:
            observer.close()
        del self._producer

    def _try_step(self) -> str | None:
        """Returns a problem that can pass."""
        self._producer.poll(0)
        for observer in self._observers:
            observer.serve_callbacks()

        try:
            self.step()
        except errors.Unavailable as error:
            return f"paused cause={error.code or error.detail}"
        except KafkaException as error:
            check_passing(error.args[0], self.observer)
            if self._login_failure:
                return f"cannot log in, so check --config: {self._login_failure}"
            return f"cannot read the topic: {error.args[0].str()}"
        self._login_failure = None
        return None

    def _check_membership(self) -> None:
        is_outside = self._outside_since is not None and time.monotonic() - self._outside_since > JOIN_MAX_S
        self.status.set_problem("group", f"cannot join the group {self._group}" if is_outside else None)

    def _on_error(self, error: KafkaError) -> None:
        # Each text has another duration, and would be logged as a new problem.
        if error.code() == KafkaError._AUTHENTICATION and not self._login_failure:
            self._login_failure = error.str()

    def _on_assign(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.log.info("assigned topic=%s partitions=%s", self.topic, [it.partition for it in partitions])
        self.status.is_starting = False
        self.assigned_at = time.monotonic()
        self._outside_since = None

    def _on_revoke(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        revoked = {it.partition for it in partitions}
        if revoked >= self.list_assigned():
            self._outside_since = time.monotonic()
        # A pause would outlast the assignment.
        consumer.resume(partitions)
        self.forget(revoked)

    def poll(self, seconds: float) -> Message | None:
        """Returns a message, or the end of a partition."""
        message = self.consumer.poll(seconds)
        error = None if message is None else message.error()
        if error is None or error.code() == KafkaError._PARTITION_EOF:
            return message
        self.report(error)
        return None

    def report(self, error: KafkaError) -> None:
        """Logs an error that can pass, and raises any other."""
        check_passing(error, self.observer)
        self.log.warning("Kafka failed: %s", error.str())

    def publish(self, topic: str, key: object, value: object) -> None:
        content = json.dumps(value, separators=(",", ":")).encode()
        try:
            self._producer.produce(topic, content, str(key).encode(), on_delivery=self._on_delivery)
        except BufferError:
            self.flush()
            self._producer.produce(topic, content, str(key).encode(), on_delivery=self._on_delivery)
        except KafkaException as error:
            raise Stopped(f"the topic {topic} took no message: {error.args[0].str()}") from None

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if error is not None:
            self._failure = f"the topic {message.topic()} took no message, so nothing more is committed: {error.str()}"

    def flush(self) -> None:
        """Waits until the brokers have all results."""
        while self._producer.flush(BROKER_TIMEOUT_S):
            self.status.set_problem("results", "the brokers take no results: check them, and the names of the topics")
        if self._failure:
            raise Stopped(self._failure)
        self.status.set_problem("results", None)

    def commit(self, offsets: list[TopicPartition]) -> bool:
        """Returns whether the group has stored the offsets. It refuses while its members change."""
        self.flush()
        try:
            return not any(it.error for it in self.consumer.commit(offsets=offsets, asynchronous=False))
        except KafkaException as error:
            self.report(error.args[0])
            return False
