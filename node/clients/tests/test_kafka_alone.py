"""The bridge's options and marks, without a broker or a node."""

import io
import json
import threading
from unittest.mock import Mock

import fastavro
import pytest
from confluent_kafka import KafkaException, Message

from verdict import errors
from verdict.kafka.__main__ import parse_options
from verdict.kafka._decoding import Decoder, FieldMap
from verdict.kafka._health import Status, show_metrics
from verdict.kafka._lag import Lag
from verdict.kafka._messages import Item, read_body
from verdict.kafka._observer import Commit
from verdict.kafka._order import Horizon, Remainder
from verdict.kafka._outcomes import Outcomes
from verdict.kafka._pending import FAILURE_PAUSE_MS, PendingOutcomes
from verdict.kafka._requests import Requests
from verdict.kafka._values import extend_avro

OPTIONS = ["brokers", "flow", "requests", "decisions", "outcomes", "faults", "resolutions", "records"]
OPTIONS += ["group", "config", "batch", "timeout", "ca"]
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
    options = parse(monkeypatch, OPTIONS)
    options.registry = {}
    return options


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

    items = [request_at(NOW_MS - 70_000), request_at(NOW_MS - 50_000)]
    assert requests.count_next(items) == 1

    observer.read_commits.return_value = {0: Commit(2)}
    items.append(request_at(NOW_MS - 40_000))
    requests.count_next(items[2:])

    for item in items:
        requests.send([item])
    calls = [call.kwargs for call in client.decide_in_order.call_args_list]
    assert [call["outcomes_pending"] for call in calls] == [False, True, False]
    assert all(call["require_windows"] and not call["out_of_order"] for call in calls)


def test_the_size_of_a_call_follows_the_time_of_the_last(observer, options, monkeypatch):
    client = Mock(decide_in_order=lambda _, bodies, **options: [errors.InvalidRequest("refused")] * len(bodies))
    requests = Requests("requests", client, options, {})
    items = [request_at(NOW_MS) for _ in range(500)]

    def call(took_s):
        monkeypatch.setattr("verdict.kafka._requests.time", Mock(monotonic=Mock(side_effect=[0, took_s])))
        count = requests.count_next(items)
        requests.send(items[:count])
        return count

    assert list(map(call, [0, 1, 1, 1, 1, 8, 30, 0])) == [24, 48, 96, 192, 384, 500, 125, 24]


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


def test_a_request_is_marked_once_another_bridge_may_have_overtaken_it(observer, options, monkeypatch):
    requests = Requests("requests", Mock(), options, {})
    requests.observer = observer
    observer.read_commits.return_value = {0: Commit(2, time_ms=NOW_MS)}
    requests.survey()

    item = request_at(NOW_MS)
    requests.count_next([item])
    assert item.is_in_order

    monkeypatch.setattr("verdict.kafka._requests.read_clock", lambda: NOW_MS + 6_000)
    requests.count_next([item])
    assert not item.is_in_order


@pytest.mark.parametrize(("call_ms", "marks"), [(100, []), (6_000, ["windows_partial"])])
def test_a_decision_is_marked_if_another_bridge_went_on_during_its_call(observer, options, monkeypatch, call_ms, marks):
    def decide(*_, **__):
        monkeypatch.setattr("verdict.kafka._requests.read_clock", lambda: NOW_MS + call_ms)
        return [{"request_id": "r", "degraded": [], "reasons": [], "windows": {"lag_ms": 0}}]

    requests = Requests("requests", Mock(decide_in_order=decide), options, {})
    requests.observer = observer
    requests.publish = Mock()
    observer.read_commits.return_value = {0: Commit(2, time_ms=NOW_MS)}
    requests.survey()

    items = [request_at(NOW_MS)]
    requests.count_next(items)
    requests.send(items)
    assert requests.publish.call_args.args[2]["degraded"] == marks


@pytest.mark.parametrize(("end", "age_ms", "is_marked"), [(1, 70_000, False), (2, 70_000, True), (1, 50_000, True)])
def test_a_new_message_with_an_old_time_is_marked_by_the_progress_of_others(end, age_ms, is_marked):
    horizon = Horizon(5_000)
    horizon.note_decided([], [Remainder(1, end, NOW_MS - age_ms)], NOW_MS)
    assert horizon.may_be_overtaken(Item({}, 0, NOW_MS, NOW_MS - 60_000), NOW_MS) == is_marked


def test_a_backlog_is_marked_up_to_the_time_that_an_earlier_owner_reached():
    horizon = Horizon(5_000)
    horizon.note_decided([Commit(1, timestamp_ms=at, time_ms=at) for at in (NOW_MS - 60_000, NOW_MS + 1)], [], NOW_MS)
    assert [horizon.check_order(request_at(NOW_MS - age), NOW_MS) for age in (70_000, 50_000)] == [False, True]


def test_the_first_write_has_the_starts_of_other_bridges_too(observer, options):
    client = Mock(list_offsets=lambda _: [])
    requests = Requests("requests", client, options, {})
    requests.list_assigned = lambda: {0}
    requests.observer = Mock(read_commits=dict, read_beginnings=lambda: {0: 3, 1: 5}, read_ends=lambda: {0: 9, 1: 9})

    requests.begin_partitions()
    requests.memory.save({0: Commit(4)})
    assert [saved["offset"] for saved in client.save_offsets.call_args.args[1]["partitions"]] == [4, 5]


def test_a_bridge_that_was_cut_off_reports_no_end_of_a_deleted_topic(observer, options):
    requests = Requests("requests", Mock(), options, {})
    requests.memory.topic_id = "deleted"
    requests.partitions[0] = Mock(done=Commit(7), end=7)
    requests.publish = Mock()

    assert not requests.check_topic()
    assert requests.publish.call_args.args[2].items() >= {"offset": 7, "end_offset": None, "cause": "deleted"}.items()


def test_the_lag_has_the_age_of_a_stuck_partition_and_is_never_stale(observer):
    status = Status("requests", "topic", 1)
    lag = Lag(observer, status)

    def measure(now_s, stuck):
        observer.read_waiting.return_value = {0: range(now_s, now_s + 1), 1: stuck}
        lag.measure(now_s)
        return status.values["lag_messages"], status.values["lag_seconds"]

    assert all(measure(now_s, range(3, 5)) == (3, now_s) for now_s in range(300))
    assert measure(300, range(5, 5)) == (1, 0)

    observer.read_waiting.side_effect = KafkaException()
    lag.measure(301)
    assert show_metrics([status]).count(" NaN\n") == 2


def map_avro(rule, kind, value, status=None):
    """Returns the body of a message whose field `x` has this type and value."""
    kind = {"type": "long", "logicalType": kind} if "timestamp" in kind else kind
    schema = {"type": "record", "name": "Order", "fields": [{"name": "x", "type": kind}, {"name": "n", "type": "int"}]}
    content = io.BytesIO()
    fastavro.schemaless_writer(content, schema, {"x": value, "n": 1})
    content.seek(0)

    extend_avro()
    fields = FieldMap([rule, "input.n=n"], status or Status("requests", "topic", 1))
    decoder = Decoder(None, lambda _: fastavro.schemaless_reader(content, schema), fields)
    return read_body(Mock(timestamp=lambda: (0, -1)), decoder, "request_id", "as_of")


@pytest.mark.parametrize(
    ("rule", "kind", "value", "expected"),
    [
        ("as_of=x", "timestamp-nanos", 10**18, '"2001-09-09T01:46:40+00:00"'),
        ("as_of=x:utc", "local-timestamp-millis", 10**12, '"2001-09-09T01:46:40+00:00"'),
        ("request_id=n", "timestamp-millis", 2**63 - 1, "1"),
        ("request_id=x", "bytes", b"\xff", "ff"),
        ("request_id=x?", "null", None, None),
        ("unit=x:text?", "long", 7, '"7"'),
    ],
)
def test_values_of_avro_are_converted(rule, kind, value, expected):
    assert map_avro(rule, kind, value).get(rule.partition("=")[0]) == expected


@pytest.mark.parametrize(
    ("rule", "kind", "value", "error"),
    [
        ("input.amount=x", "bytes", b"\x04\xe2", "input.amount has bytes"),
        ("input=.", "bytes", b"\x04\xe2", "input has bytes"),
        ("as_of=x", "timestamp-millis", 0, "as_of is not between"),
        ("as_of=x", "string", "0001-01-01T00:00:00Z", "as_of is not between"),
        ("as_of=x", "timestamp-millis", 2**63 - 1, "as_of has a value"),
        ("request_id=renamed", "string", "a", "lacks the mapped request_id"),
        ("request_id=x", "string", "", "lacks the mapped request_id"),
        ("id=x", "null", None, "lacks the mapped id"),
    ],
)
def test_a_value_that_would_count_wrongly_is_a_fault(rule, kind, value, error):
    with pytest.raises(errors.InvalidRequest, match=error):
        map_avro(rule, kind, value)


@pytest.mark.parametrize(("path", "count"), [("renamed", 1), ("renamed?", 0), ("x", 0)])
def test_an_absent_path_is_counted_unless_it_is_optional(path, count):
    status = Status("requests", "topic", 1)
    map_avro(f"input.shop={path}", "null", None, status)
    assert status.values["absent_fields_total"] == count
