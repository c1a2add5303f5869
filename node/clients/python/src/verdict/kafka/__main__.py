"""Decides the messages of a Kafka topic, takes outcomes from another, and publishes decisions and resolutions.

VERDICT_URL names the nodes, with commas between them, and VERDICT_API_KEY has the key.

Example:
  python -m verdict.kafka --brokers 127.0.0.1:9092 --flow payment --requests payments --decisions decisions \\
      --outcomes chargebacks --resolutions resolutions --faults faults
"""

import argparse
import logging
import signal
import sys
import threading
from concurrent import futures
from pathlib import Path

from confluent_kafka import KafkaException

from verdict import Client, VerdictError
from verdict.kafka._connection import FIXED_SETTINGS, Connection
from verdict.kafka._inputs import Outcomes, Requests
from verdict.kafka._streams import Stream

TOPICS = {
    "requests": "topic with the requests to decide",
    "decisions": "topic for their decisions",
    "outcomes": "topic with the outcomes to report",
    "faults": "topic for the place and the error of each bad message",
    "resolutions": "topic for the flow's resolved cases",
    "records": "topic for all decisions of the flow, also those by HTTP; needs the role viewer",
}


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
    options.group = options.group or f"verdict-{options.flow}"
    return options


def read_settings(path: Path | None) -> dict[str, str]:
    settings = {}
    for number, line in enumerate(path.read_text().splitlines() if path else [], 1):
        name, sign, value = map(str.strip, line.partition("="))
        if not line.strip() or name.startswith("#"):
            continue
        if not sign:
            raise ValueError(f"{path}:{number}: write NAME=VALUE")
        if name in FIXED_SETTINGS:
            raise ValueError(f"{path}:{number}: the bridge sets {name} itself: remove it")
        settings[name] = value
    return settings


def run(options: argparse.Namespace) -> None:
    """Gives each direction a thread, so that one that waits delays no other. The first failure ends all."""
    settings = {**read_settings(options.config), "bootstrap.servers": options.brokers}
    stop = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stop.set())
    kinds: dict[str, type[Connection]]
    kinds = {"requests": Requests, "outcomes": Outcomes, "resolutions": Stream, "records": Stream}
    with Client(timeout=options.timeout, ca=options.ca) as client, futures.ThreadPoolExecutor(len(kinds)) as threads:
        chosen = [kind(name, client, options, settings) for name, kind in kinds.items() if getattr(options, name)]
        running = [threads.submit(connection.run, stop) for connection in chosen]
        for ended in futures.as_completed(running):
            stop.set()
            ended.result()


def main() -> None:
    options = parse_options()
    logging.basicConfig(format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    logging.getLogger("verdict").setLevel(logging.INFO)
    try:
        run(options)
    except (VerdictError, KafkaException, OSError, ValueError) as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
