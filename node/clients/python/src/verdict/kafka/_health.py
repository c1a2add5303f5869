"""The health and the metrics of a bridge, and the listener that serves both."""

import http.server
import json
import logging
import socket
import threading
import time
from collections.abc import Sequence

# A lasting problem is logged again, so that the end of the log shows it.
REMINDER_S = 60
METRICS = {
    "healthy": "Whether the bridge can pass on the messages of this topic.",
    "lag_messages": "Offsets of the topic that the group has not committed.",
    "lag_seconds": "Time since the bridge first saw the oldest of those offsets.",
    "messages_total": "Messages that are done.",
    "faults_total": "Messages that were published as faults.",
    "gaps_total": "Ranges of messages that are lost or were skipped.",
    "repeats_total": "Old messages of a replay that were not sent again.",
    "out_of_order_total": "Requests that were sent with the mark of a backlog.",
    "absent_fields_total": "Mapped fields that a message did not have.",
    "unread_outcomes_total": "Stored outcomes that no metric or label reads.",
    "save_failures_total": "Attempts in which Verdict did not store the offsets.",
}


class Status:
    """The state of one direction. Its thread writes it, and the listener reads it."""

    def __init__(self, name: str, topic: str, step_max_s: float) -> None:
        self.name = name
        self.topic = topic
        self.log = logging.getLogger(f"verdict.kafka.{name}")
        self.values: dict[str, float] = dict.fromkeys(METRICS, 0)
        self.is_starting = True
        self.stepped_at = time.monotonic()
        self._step_max_s = step_max_s
        self._problems: dict[str, str] = {}
        self._logged_at: dict[str, float] = {}

    def set_problem(self, part: str, problem: str | None) -> None:
        if problem is None:
            if self._problems.pop(part, None):
                self.log.info("resumed topic=%s part=%s", self.topic, part)
            return

        if problem != self._problems.get(part) or time.monotonic() - self._logged_at[part] > REMINDER_S:
            self.log.error("unhealthy topic=%s: %s", self.topic, problem)
            self._logged_at[part] = time.monotonic()
        self._problems[part] = problem

    def check_progress(self) -> None:
        """Runs in the main thread, because a direction that hangs cannot report that."""
        is_stuck = time.monotonic() - self.stepped_at > self._step_max_s
        self.set_problem("progress", "a call of Kafka or of a node does not end" if is_stuck else None)

    def list_problems(self) -> list[str]:
        problems = list(self._problems.copy().values())
        if self.is_starting:
            problems.append("the bridge has not joined its group yet")
        return problems


def show_metrics(statuses: Sequence[Status]) -> str:
    lines = []
    for short_name, description in METRICS.items():
        name = f"verdict_kafka_{short_name}"
        lines.append(f"# HELP {name} {description}")
        lines.append(f"# TYPE {name} {'counter' if name.endswith('_total') else 'gauge'}")
        for status in statuses:
            value = int(not status.list_problems()) if short_name == "healthy" else status.values[short_name]
            lines.append(f'{name}{{direction="{status.name}",topic={json.dumps(status.topic)}}} {json.dumps(value)}')
    return "\n".join(lines) + "\n"


def listen(address: str, statuses: Sequence[Status]) -> None:
    """Serves /healthz and /metrics until the process ends."""
    host, _, port = address.rpartition(":")
    if not (host and port.isdecimal() and int(port) < 1 << 16):
        raise ValueError(f"--listen {address}: write HOST:PORT, such as 127.0.0.1:7790")

    class Handler(http.server.BaseHTTPRequestHandler):
        timeout = 5

        def do_GET(self) -> None:
            if self.path == "/metrics":
                self.respond(200, "text/plain; version=0.0.4", show_metrics(statuses))
            elif self.path == "/healthz":
                problems = [f"{status.topic}: {problem}" for status in statuses for problem in status.list_problems()]
                self.respond(503 if problems else 200, "application/json", json.dumps({"problems": problems}))
            else:
                self.send_error(404)

        def respond(self, status: int, media_type: str, text: str) -> None:
            self.send_response(status)
            self.send_header("Content-Type", media_type)
            self.end_headers()
            self.wfile.write(text.encode())

        def log_message(self, *_: object) -> None:
            pass

    class Server(http.server.ThreadingHTTPServer):
        address_family = socket.AF_INET6 if ":" in host else socket.AF_INET

    server = Server((host.strip("[]"), int(port)), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
