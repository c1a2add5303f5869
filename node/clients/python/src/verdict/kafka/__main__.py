"""Decides the messages of a Kafka topic, takes outcomes from another, and publishes decisions and resolutions.

VERDICT_URL names the nodes, with commas between them, and VERDICT_API_KEY has the key.

Example:
  python -m verdict.kafka --brokers 127.0.0.1:9092 --flow payment --requests payments --decisions decisions \\
      --outcomes chargebacks --resolutions resolutions --faults faults --listen 127.0.0.1:7790

The same for orders in Avro:
  python -m verdict.kafka --brokers 127.0.0.1:9092 --flow payment --requests orders --decisions decisions \\
      --faults faults --schema-registry http://127.0.0.1:8081 --map request_id=id --map input.amount=total.value

PATH:text turns bytes or an integer into a text, PATH:utc gives a local timestamp that zone, and PATH? may be absent.
"""

import argparse
import logging
import pkgutil
import signal
import sys
import threading
from concurrent import futures
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaException

from verdict import VerdictError
from verdict.kafka._connection import FIXED_SETTINGS, POLL_S, Connection, Stopped
from verdict.kafka._health import listen
from verdict.kafka._inputs import Input
from verdict.kafka._lag import Lag
from verdict.kafka._nodes import BridgeClient
from verdict.kafka._outcomes import Outcomes
from verdict.kafka._requests import Requests
from verdict.kafka._streams import Stream

REGISTRY_PREFIX = "schema.registry."
TOPICS = {
    "requests": "topic with the requests to decide",
    "decisions": "topic for their decisions",
    "outcomes": "topic with the outcomes to report",
    "faults": "topic for the place and the error of each bad message",
    "resolutions": "topic for the flow's resolved cases",
    "records": "topic for all decisions of the flow, also those by HTTP; needs the role viewer",
}


def load_function(name: str) -> Any:
    try:
        function = pkgutil.resolve_name(name)
    except (ImportError, AttributeError, ValueError) as error:
        raise ValueError(f"cannot load {name}, so write MODULE:FUNCTION and check PYTHONPATH: {error}") from None
    if not callable(function):
        raise ValueError(f"{name} is no function: write MODULE:FUNCTION")
    return function


def add_reading_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("formats of messages").add_argument
    add("--schema-registry", metavar="URL", help="registry with the schemas of Avro and JSON messages")
    add("--decoder", metavar="MODULE:FUNCTION", help="your function from a message to a dict, such as for Protobuf")
    add("--map", dest="map_requests", action="append", metavar="FIELD=PATH", help="source of one field of a request")
    add(
        "--map-outcomes", action="append", metavar="FIELD=PATH", help="the same for outcomes; FIELD:=JSON is a constant"
    )
    add("--skip-tombstones", action="store_true", help="a message without a value is no fault")
    add("--unreadable-max", type=int, default=1_000, metavar="N", help="stop at N in a row; 0: never; default: 1000")

    add = parser.add_argument_group("backlogs and replays").add_argument
    add("--backlog-after", type=float, default=5, metavar="S", help="lag that marks decisions; inf: none; default: 5")
    add(
        "--wait-for-valkey",
        action=argparse.BooleanOptionalAction,
        default=True,
        help="pause in an outage of Valkey, or else follow on_failure.windows; default: pause",
    )
    add("--resend-all", action="store_true", help="in a replay, also send messages that are older than 23 hours")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "python -m verdict.kafka", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--brokers", required=True, metavar="HOST:PORT,...", help="addresses of Kafka")
    parser.add_argument("--flow", required=True, metavar="NAME", help="the flow that decides")
    for name, text in TOPICS.items():
        parser.add_argument(f"--{name}", metavar="TOPIC", help=text)
    parser.add_argument("--group", metavar="NAME", help="consumer group; default: verdict-FLOW")
    parser.add_argument("--config", type=Path, metavar="FILE", help="lines NAME=VALUE for librdkafka, such as for SASL")
    parser.add_argument("--batch", type=int, default=500, metavar="N", help="most messages of a call; default: 500")
    parser.add_argument("--timeout", type=float, default=30, metavar="S", help="seconds of a call; default: 30")
    parser.add_argument("--ca", metavar="FILE", help="certificate of the CA that signed the nodes")
    parser.add_argument("--listen", metavar="HOST:PORT", help="address for /healthz and /metrics")
    add_reading_options(parser)

    options = parser.parse_args()
    topics = [getattr(options, name) for name in TOPICS if getattr(options, name)]
    if not (options.requests or options.outcomes or options.resolutions or options.records):
        parser.error("give --requests, --outcomes, --resolutions or --records")
    if bool(options.requests) != bool(options.decisions):
        parser.error("--requests and --decisions need each other")
    if (options.requests or options.outcomes) and not options.faults:
        parser.error("give --faults, so that no bad message goes unnoticed")
    if len(set(topics)) < len(topics):
        parser.error("each option needs a topic of its own")
    if not (1 <= options.batch <= 10_000 and 0 < options.timeout <= 120):
        parser.error("--batch is 1 to 10000, and --timeout is above 0 and at most 120")
    if not (options.unreadable_max >= 0 and options.backlog_after > 0):
        parser.error("--unreadable-max is 0 or more, and --backlog-after is above 0")
    options.group = options.group or f"verdict-{options.flow}"
    return options


def read_settings(path: Path | None) -> dict[str, Any]:
    settings = {}
    for number, line in enumerate(path.read_text().splitlines() if path else [], 1):
        name, sign, value = map(str.strip, line.partition("="))
        if not line.strip() or name.startswith("#"):
            continue
        if not sign:
            raise ValueError(f"{path}:{number}: write NAME=VALUE")
        if name in FIXED_SETTINGS:
            raise ValueError(f"{path}:{number}: the bridge sets {name} itself: remove it")
        settings[name] = load_function(value) if name.endswith("_cb") else value
    return settings


def take_registry_settings(settings: dict[str, Any], url: str | None) -> dict[str, Any]:
    """Removes the settings of the registry's client, which librdkafka would refuse."""
    taken = {}
    for name in [name for name in settings if name.startswith(REGISTRY_PREFIX)]:
        value = settings.pop(name)
        is_number = value.isdecimal() and name.endswith((".ms", ".sec", ".timeout", ".retries", ".capacity"))
        taken[name.removeprefix(REGISTRY_PREFIX)] = int(value) if is_number else value
    return {**taken, "url": url} if url else taken


def run(options: argparse.Namespace) -> None:
    """Gives each direction a thread, so that one that waits delays no other. The first failure ends all."""
    settings = {**read_settings(options.config), "bootstrap.servers": options.brokers}
    options.registry = take_registry_settings(settings, options.schema_registry)
    options.decoder = options.decoder and load_function(options.decoder)

    stop = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stop.set())
    kinds: dict[str, type[Connection]]
    kinds = {"requests": Requests, "outcomes": Outcomes, "resolutions": Stream, "records": Stream}
    client = BridgeClient(timeout=options.timeout, ca=options.ca)
    with client, futures.ThreadPoolExecutor(2 * len(kinds)) as threads:
        chosen = [kind(name, client, options, settings) for name, kind in kinds.items() if getattr(options, name)]
        tasks = [connection.run for connection in chosen]
        if options.listen:
            listen(options.listen, [connection.status for connection in chosen])
            tasks += [Lag(reader.observer, reader.status).run for reader in chosen if isinstance(reader, Input)]
        running = [threads.submit(task, stop) for task in tasks]

        # Python handles signals only in this thread, and one that reaches another thread does not end its wait.
        while not (ended := futures.wait(running, POLL_S, futures.FIRST_COMPLETED).done):
            for connection in chosen:
                connection.status.check_progress()

        stop.set()
        for direction in [*ended, *running]:
            direction.result()


def main() -> None:
    options = parse_options()
    logging.basicConfig(format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    logging.getLogger("verdict").setLevel(logging.INFO)
    try:
        run(options)
    except (VerdictError, KafkaException, Stopped, ImportError, OSError, ValueError) as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
