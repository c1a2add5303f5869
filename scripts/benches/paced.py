"""A sender with a fixed rate. wrk only pauses between requests, so it gives a slower node fewer of them."""

import socket
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing

from . import job
from .nodes import Node


class Connection:
    """A connection with at most one pending request. http.client would take more time than the node."""

    def __init__(self, node: Node) -> None:
        self.socket = socket.create_connection(("127.0.0.1", node.port), timeout=60)
        self.reader = self.socket.makefile("rb")
        self.head = (
            f"POST /v1/decisions/pay HTTP/1.1\r\nHost: 127.0.0.1:{node.port}\r\n"
            f"X-API-Key: {node.key}\r\nContent-Type: application/json\r\n"
        ).encode()
        self.is_pending = False

    def send(self, body: bytes) -> None:
        self.finish()
        self.socket.sendall(b"%sContent-Length: %d\r\n\r\n%s" % (self.head, len(body), body))
        self.is_pending = True

    def finish(self) -> None:
        if not self.is_pending:
            return
        self.is_pending = False

        status = self.reader.readline()
        length = 0
        while header := self.reader.readline().strip():
            if header.startswith(b"content-length:"):
                length = int(header.partition(b":")[2])

        body = self.reader.read(length)
        if not status.startswith(b"HTTP/1.1 200"):
            sys.exit(f"error: not every request succeeded: {status!r} {body!r}")

    def close(self) -> None:
        self.reader.close()
        self.socket.close()


def send(nodes: list[Node], bodies: Iterator[bytes], rate: int, seconds: int) -> float:
    """Sends `rate * seconds` requests to each node, and catches up after a delay. Returns the rate that it reached."""
    with ExitStack() as stack:
        connections = [stack.enter_context(closing(Connection(node))) for node in nodes * job.CONNECTIONS]
        total_rate = rate * len(nodes)

        started = time.monotonic()
        for number in range(total_rate * seconds):
            pause = started + number / total_rate - time.monotonic()
            if pause > 0:
                time.sleep(pause)
            connections[number % len(connections)].send(next(bodies))

        for connection in connections:
            connection.finish()
        return rate * seconds / (time.monotonic() - started)
