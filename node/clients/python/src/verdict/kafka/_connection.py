"""The consumer and the producer of one direction. An offset is committed only after the brokers have its results."""

import abc
import argparse
import json
import logging
import threading
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from verdict import Client

POLL_S = 0.5
BROKER_TIMEOUT_S = 10
CONSUMER_SETTINGS = {"enable.auto.commit": False, "enable.partition.eof": True}
PRODUCER_SETTINGS = {"enable.idempotence": True}
FIXED_SETTINGS = {"bootstrap.servers", "group.id", *CONSUMER_SETTINGS, *PRODUCER_SETTINGS}
FORBIDDEN = (KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.GROUP_AUTHORIZATION_FAILED)
# The consumer would skip such messages, and the next commit would lose them.
UNREADABLE = (KafkaError._BAD_COMPRESSION, KafkaError._BAD_MSG, KafkaError._NOT_IMPLEMENTED)


class Connection(abc.ABC):
    """A member of a consumer group. `name` is the option that has its topic."""

    def __init__(self, name: str, client: Client, options: argparse.Namespace, settings: dict[str, Any]) -> None:
        self.name = name
        self.client = client
        self.options = options
        self.topic: str = getattr(options, name)
        self.log = logging.getLogger(f"verdict.kafka.{name}")
        self._settings = settings
        self.consumer = self.open_consumer(options.group if name == "requests" else f"{options.group}-{name}")
        self._producer = Producer({**settings, **PRODUCER_SETTINGS})
        self._failure: str | None = None

    def open_consumer(self, group: str) -> Consumer:
        return Consumer({"auto.offset.reset": "earliest", **self._settings, **CONSUMER_SETTINGS, "group.id": group})

    @abc.abstractmethod
    def step(self) -> None:
        """Polls, and handles one batch."""

    @abc.abstractmethod
    def forget(self, partitions: set[int]) -> None:
        """Drops the state of partitions. Their next owner begins at the last commit."""

    def run(self, stop: threading.Event) -> None:
        try:
            self.consumer.subscribe([self.topic], on_assign=self._on_assign, on_revoke=self._on_revoke)
            while not stop.is_set():
                self.step()
        finally:
            self.consumer.close()

    def _on_assign(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.log.info("assigned topic=%s partitions=%s", self.topic, [it.partition for it in partitions])

    def _on_revoke(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        # A pause would outlast the assignment.
        consumer.resume(partitions)
        self.forget({it.partition for it in partitions})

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
        if error.fatal() or error.code() in FORBIDDEN + UNREADABLE:
            raise KafkaException(error)
        self.log.warning("Kafka failed: %s", error.str())

    def publish(self, topic: str, key: object, value: object) -> None:
        content = json.dumps(value, separators=(",", ":")).encode()
        self._producer.produce(topic, content, str(key).encode(), on_delivery=self._on_delivery)

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if error is not None:
            self._failure = f"the topic {message.topic()} took no message, so nothing more is committed: {error.str()}"

    def commit(self, offsets: list[TopicPartition]) -> bool:
        """Returns whether the group has stored the offsets. It refuses while its members change."""
        self._producer.flush()
        if self._failure:
            raise KafkaException(self._failure)
        try:
            return not any(it.error for it in self.consumer.commit(offsets=offsets, asynchronous=False))
        except KafkaException as error:
            self.report(error.args[0])
            return False
