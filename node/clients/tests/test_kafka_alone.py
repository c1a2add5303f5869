"""The bridge's options and marks, without a broker or a node."""

import json
import threading
from argparse import Namespace
from unittest.mock import Mock

import pytest
from confluent_kafka import KafkaException, Message

from verdict import errors
from verdict.kafka.__main__ import add_defaults, parse_options
from verdict.kafka._messages import Item
from verdict.kafka._observer import Commit
from verdict.kafka._outcomes import Outcomes
from verdict.kafka._pending import FAILURE_PAUSE_MS, PendingOutcomes
from verdict.kafka._requests import Requests

RELEASED = ["brokers", "flow", "requests", "decisions", "outcomes", "faults", "resolutions", "records"]
RELEASED += ["group", "config", "batch", "timeout", "ca"]
NOW_MS = 1_700_000_000_000


def parse(monkeypatch, names):
    monkeypatch.setattr("sys.argv", ["bridge", *(f"--{name}={number}" for number, name in enumerate(names, 1))])
    return parse_options()


def request_at(time_ms):
    return Item({}, 0, time_ms, time_ms, time_ms, body={})


@pytest.fixture
def observer(monkeypatch):
    """Shows a topic of two outcomes, of which one is reported. It was a minute ago."""
    observer = Mock(partitions=[0])
    observer.read_ends.return_value = {0: 2}
    observer.read_commits.return_value = {0: Commit(1, time_ms=NOW_MS - 60_000)}

    def observe(topic, group, settings):
        return observer if group.endswith("-outcomes") else Mock(partitions=[])

    for name in ("Consumer", "Producer"):
        monkeypatch.setattr(f"verdict.kafka._connection.{name}", lambda *_: Mock(assignment=list))
    monkeypatch.setattr("verdict.kafka._connection.Observer", observe)
    monkeypatch.setattr("verdict.kafka._requests.read_clock", lambda: NOW_MS)
    return observer


@pytest.fixture
def options(monkeypatch):
    options = parse(monkeypatch, RELEASED)
    options.registry = {}
    return options


@pytest.mark.parametrize("name", RELEASED)
def test_each_released_abbreviation_keeps_its_meaning(monkeypatch, name):
    expected = parse(monkeypatch, RELEASED)
    for prefix in (name[:end] for end in range(1, len(name))):
        if sum(other.startswith(prefix) for other in RELEASED) == 1:
            assert parse(monkeypatch, [prefix if other == name else other for other in RELEASED]) == expected


def test_a_caller_may_set_only_the_released_options(monkeypatch):
    parsed = parse(monkeypatch, RELEASED)
    assert add_defaults(Namespace(**{name: getattr(parsed, name) for name in RELEASED})) == parsed


def test_a_client_that_hangs_does_not_keep_the_bridge_from_ending(observer, options, monkeypatch, caplog):
    monkeypatch.setattr("verdict.kafka._connection.CLOSE_MAX_S", 0)
    released = threading.Event()
    requests = Requests("requests", Mock(), options, {})
    requests.consumer.close = released.wait

    requests.run(Mock(is_set=lambda: True))
    released.set()
    assert "did not close" in caplog.text


def test_a_batch_is_split_and_marked_where_outcomes_may_be_pending(observer, options):
    client = Mock()
    client.decide_in_order.return_value = [errors.InvalidRequest("refused")]
    requests = Requests("requests", client, options, {})
    requests.memory.is_supported = True

    items = [request_at(NOW_MS - 70_000), request_at(NOW_MS - 50_000)]
    assert requests.count_next(items) == 1

    observer.read_commits.return_value = {0: Commit(2)}
    items.append(request_at(NOW_MS - 40_000))
    requests.count_next(items[2:])

    for item in items:
        requests.send([item])
    calls = [call.kwargs for call in client.decide_in_order.call_args_list]
    assert [call["outcomes_pending"] for call in calls] == [False, True, False]
    assert not any(call["out_of_order"] or call["require_windows"] for call in calls)


def test_live_requests_are_marked_only_while_outcomes_are_stuck_or_unreadable(observer):
    pending = PendingOutcomes(observer, 5_000)

    def is_marked(after_ms, end):
        observer.read_ends.return_value = {0: end}
        pending.survey(NOW_MS + after_ms)
        return pending.may_precede(request_at(NOW_MS + after_ms), NOW_MS + after_ms)

    assert [is_marked(0, end=1), is_marked(1_000, end=2), is_marked(7_000, end=2)] == [False, False, True]

    observer.describe.side_effect = [KafkaException(), None]
    assert is_marked(8_000, end=1)
    assert not is_marked(8_000 + FAILURE_PAUSE_MS, end=1)


@pytest.mark.parametrize(("at", "time_ms"), [("2001-09-09T01:46:40Z", 10**12), ("2099-01-01T00:00:00Z", NOW_MS)])
def test_an_outcome_has_the_earlier_of_its_times(observer, options, at, time_ms):
    outcomes = Outcomes("outcomes", Mock(), options, {})
    outcomes.partitions[0] = Mock(remembered=Commit(0))

    message = Mock(Message, __len__=lambda _: 1, partition=lambda: 0, offset=lambda: 0, timestamp=lambda: (1, NOW_MS))
    message.value.return_value = json.dumps({"id": "o", "at": at}).encode()
    assert outcomes.read(message).time_ms == time_ms
