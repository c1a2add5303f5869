"""The slower tests of the bridge against a real broker and a real Valkey. `.ci/run --long kafka` runs them."""

import json
import signal
import subprocess
import threading
import time

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AclBinding, AclBindingFilter
from conftest import Server, eventually
from kafka_stage import (
    DAY_S,
    PASSWORD,
    find_address,
    install,
    milliseconds_ago,
    payment,
    retry,
    run_broker,
    run_nodes,
    run_stage,
)

NO_ROUTE = 404, {}, json.dumps({"status": 404, "code": "VD0806", "detail": "no such route", "faults": []}).encode()
# The broker's default check takes a token without a signature.
FUNCTIONS = """
import base64, json, time

def make_token(config):
    expires = time.time() + 3600
    parts = [json.dumps(part).encode() for part in ({"alg": "none"}, {"sub": "bridge", "exp": expires})]
    return "".join(base64.urlsafe_b64encode(part).decode().rstrip("=") + "." for part in parts), expires

def decode(message):
    return {"input": {"card": message.value().decode()}}
"""


@pytest.fixture(scope="module")
def valkey(tmp_path_factory):
    port = find_address().partition(":")[2]
    command = [f"{install('valkey')}/valkey-server", "--bind", "127.0.0.1", "--port", port, "--save", ""]
    with subprocess.Popen(command, cwd=tmp_path_factory.mktemp("valkey")) as server:
        server.url = f"redis://127.0.0.1:{port}"
        yield server
        server.kill()


@pytest.fixture(scope="module")
def vendor():
    with Server(lambda _: time.sleep(0.6) or (200, {}, b'{"risk":1}')) as server:
        server.socket.listen(64)
        yield server


@pytest.fixture(scope="module")
def nodes(tmp_path_factory, valkey, vendor):
    variables = {"VERDICT_WINDOWS_VALKEY": json.dumps([valkey.url])}
    settings = f'[sources.vendor]\nurl = "{vendor.url}"\ntimeout_ms = 5000\n'
    yield from run_nodes(tmp_path_factory.mktemp("kafka"), 1, settings=settings, **variables)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    yield from run_broker(tmp_path_factory.mktemp("broker"))


@pytest.fixture
def stage(broker, nodes, tmp_path):
    yield from run_stage(broker, nodes, tmp_path)


def read_gaps(stage):
    return sorted((it["offset"], it["end_offset"], it["cause"]) for it in stage.read("faults"))


def count_passed(stage):
    return len(
        {it["request_id"] for it in stage.read("decisions") if it["outcome"] == "approve" and not it["degraded"]}
    )


def test_kills_and_rebalances_under_load_and_then_new_topics(stage):
    stage.send("requests", [payment(card=f"c{at}") for at in range(4_000)])
    first = stage.start("--batch=10")
    eventually(stage.committed)
    stage.broker.kill()
    try:
        eventually(lambda: stage.ask().startswith("503"))
    finally:
        stage.broker.start()

    stage.start()
    eventually(lambda: stage.ask().startswith("200"))
    stage.send("requests", [payment(card=f"c{at}") for at in range(1_000)])
    first.kill()
    stage.check_one_decision_each(5_000)

    # The restart has raised the leader epochs, and those of the new topics are lower.
    stage.delete("requests")
    eventually(lambda: "cannot read the topic" in stage.ask())
    stage.delete("decisions")
    stage.create("requests", "decisions")
    stage.send("requests", [payment(11)] * 200)
    eventually(lambda: stage.committed() == 200)
    assert (stage.count_records(), stage.read("faults")) == (5_200, [])
    eventually(lambda: stage.ask().startswith("200"))


@pytest.mark.parametrize("setting", ["partition.assignment.strategy=cooperative-sticky", "group.protocol=consumer"])
def test_bridges_that_share_a_backlog_mark_what_they_may_lack(stage, setting):
    (stage.folder / "config").write_text(setting)
    slow = stage.start()
    eventually(lambda: stage.ask().startswith("200"))
    stage.start()
    halves = [f"requests partitions={[one, other]}" for one in range(4) for other in range(4)]
    eventually(lambda: any(half in stage.log() for half in halves))

    slow.send_signal(signal.SIGSTOP)
    stage.send_bursts(10)
    eventually(lambda: stage.committed() == 100)
    assert all("windows_partial" in it["degraded"] for it in stage.read("decisions"))
    slow.send_signal(signal.SIGCONT)
    stage.check_one_decision_each(200)
    assert count_passed(stage) <= 70
    assert all("windows_partial" in it["degraded"] for it in stage.read("decisions")), "the slow one reads later ones"

    stage.send("requests", [payment(card=f"live{at}", request_id=f"live{at}") for at in range(20)])
    stage.check_one_decision_each(220)
    assert not any(it["degraded"] for it in stage.read("decisions") if it["request_id"].startswith("live"))


def test_a_backlog_beyond_the_buffers_keeps_its_order(stage):
    stage.producer = Producer({**stage.settings, "compression.type": "zstd", "enable.idempotence": True})
    stage.send_bursts(20, padding=500_000)
    stage.start()
    stage.check_one_decision_each(400)
    assert count_passed(stage) == 140


def test_an_outcome_waits_behind_a_transaction_and_aborted_requests_are_no_gap(stage):
    producer = Producer({**stage.settings, "transactional.id": stage.flow})
    producer.init_transactions(60)

    def begin(request_id):
        producer.begin_transaction()
        producer.produce(stage.name("requests"), json.dumps(payment(request_id=request_id)), partition=0)
        assert producer.flush(60) == 0

    begin("committed")
    producer.commit_transaction(60)
    begin("aborted")
    stage.send("requests", [payment(request_id="behind")], partition=0)
    stage.send("outcomes", [{"request_id": "behind", "metric": "chargeback", "value": True}])
    stage.start()
    eventually(lambda: "cause=VD0404" in stage.log() and stage.committed() == 2)

    stage.send("requests", [payment(request_id="beside")], partition=1)
    eventually(lambda: stage.committed() == 3)
    assert stage.committed("outcomes") == 0
    producer.abort_transaction(60)
    eventually(lambda: (stage.committed(), stage.committed("outcomes")) == (6, 1))
    stage.stop()

    begin("aborted at the end")
    producer.abort_transaction(60)
    stage.start()
    eventually(lambda: stage.committed() == 8)
    assert sorted(it["request_id"] for it in stage.read("decisions")) == ["behind", "beside", "committed"]
    assert stage.read("faults") == []
    assert "cannot read" not in stage.log()


@pytest.mark.parametrize("reset", ["earliest", "latest"])
def test_retention_is_a_gap_for_a_stopped_and_for_a_running_bridge(stage, reset):
    stage.send("requests", [payment()] * 10, partition=0)
    stage.start()
    eventually(lambda: stage.committed() == 10)
    stage.stop()

    stage.send("requests", [payment()] * 10, partition=0)
    stage.expire(0, before=20)
    stage.configure(f"auto.offset.reset={reset}")
    bridge = stage.start()
    eventually(lambda: stage.committed() == 20)
    assert read_gaps(stage) == [(10, 20, "expired")]

    bridge.send_signal(signal.SIGSTOP)
    for _ in range(10):
        stage.send("requests", [payment()], partition=0)
    stage.expire(0, before=28)
    bridge.send_signal(signal.SIGCONT)
    eventually(lambda: stage.committed() == 30)
    # A fetch that was open may have got the first messages.
    lost = [offset for first, end, _ in read_gaps(stage) for offset in range(first, end)]
    assert sorted([*lost, *(it["message"]["offset"] for it in stage.read("decisions"))]) == list(range(30))
    assert (29 in lost) == (reset == "latest")


def test_moved_offsets_give_a_gap_or_the_first_decisions(stage):
    def run_from(offset, *options):
        moved = [TopicPartition(stage.name("requests"), 0, offset)]
        retry(lambda: stage.consumer("bridge").commit(offsets=moved, asynchronous=False))
        stage.start(*options)
        eventually(lambda: stage.committed() == sent)
        stage.stop()
        return len(stage.read("decisions"))

    stage.send("requests", [payment()] * 3, partition=0, timestamp=milliseconds_ago(2 * DAY_S))
    stage.send("requests", [payment()] * 2, partition=0)
    sent = 5
    assert [run_from(0), run_from(0, "--resend-all")] == [5, 10]
    stage.check_one_decision_each(5)
    assert run_from(0) == 12
    assert stage.count_records() == 5

    stage.send("requests", [payment()] * 5, partition=0)
    sent = 10
    assert run_from(8) == 14
    assert read_gaps(stage) == [(0, 5, "too_old"), (5, 8, "skipped")]


def test_latest_skips_with_a_gap_and_a_replay_leaves_no_request_unreported(stage):
    def send_old():
        stage.send("requests", [payment()] * 10, partition=0, timestamp=milliseconds_ago(2 * DAY_S))

    def run_until(offset, *options, group="bridge"):
        stage.start(*options, group=group)
        eventually(lambda: stage.committed(group=group) == offset)
        stage.stop()

    stage.configure("auto.offset.reset=latest")
    send_old()
    run_until(10)
    send_old()
    stage.expire(0, before=15)
    run_until(20)
    send_old()
    run_until(30, group="renamed")
    assert read_gaps(stage) == [(10, 15, "expired"), (15, 20, "skipped"), (20, 30, "skipped")]

    # Verdict's offset and timestamp now pass the skipped requests.
    send_old()
    run_until(40, group="renamed")

    stage.configure()
    run_until(40, group="earliest")
    assert (stage.read_ranges("replay"), stage.count_records()) == ([(0, 15, 40, "too_old")], 10)
    run_until(40, "--resend-all", group="all")
    assert stage.count_records() == 25


def test_error_leaves_a_partition_unread_and_the_bridge_unhealthy(stage):
    retry(lambda: stage.consumer("bridge").commit(offsets=stage.list_partitions("requests", 0), asynchronous=False))
    stage.send("requests", [payment()] * 5, partition=0)
    stage.send("requests", [payment()], partition=1)
    stage.expire(0, before=2)

    stage.configure("auto.offset.reset=error")
    stage.start(topics=["requests", "decisions", "faults"])
    eventually(lambda: "cannot read the partitions [0]" in stage.ask())
    stage.check_one_decision_each(1)


def test_unreadable_messages_stop_each_start_until_they_are_mapped(stage):
    stage.send("requests", [{"id": at, "card": f"c{at}"} for at in range(1_200)])
    for _ in range(3):
        assert stage.start("--batch=400").wait(60) == 1
        assert stage.committed() < 1_000
    assert "1000 messages in a row are unreadable" in stage.log()

    stage.start("--batch=400", "--map=request_id=id", "--map=input=.", group="again")
    eventually(lambda: stage.committed(group="again") == 1_200)
    assert stage.count_records() == 1_200


def test_sasl_works_and_a_wrong_password_is_unhealthy(stage):
    brokers = f"--brokers={stage.broker.sasl_address}"
    scram = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-512", "sasl.username=bridge"]
    stage.configure(*scram, "sasl.password=wrong")
    stage.start(brokers)
    eventually(lambda: "cannot log in" in stage.ask() and "check --config" in stage.log())
    assert stage.ask().startswith("503")
    stage.stop()

    stage.configure(*scram, f"sasl.password={PASSWORD}")
    stage.send("requests", [payment()])
    stage.start(brokers)
    stage.check_one_decision_each(1)
    stage.stop()

    (stage.folder / "own.py").write_text(FUNCTIONS)
    stage.configure(scram[0], "sasl.mechanism=OAUTHBEARER", "oauth_cb=own:make_token")
    stage.send("requests", ["a card"])
    stage.start(brokers, "--decoder=own:decode")
    stage.check_one_decision_each(2)


def test_a_missing_topic_is_unhealthy_until_it_exists(stage):
    stage.delete("requests")
    stage.start()
    eventually(lambda: stage.ask().startswith("503") and "cannot read the topic" in stage.log())

    stage.create("requests")
    stage.send("requests", [payment()])
    stage.check_one_decision_each(1)
    eventually(lambda: stage.ask().startswith("200"))


def test_a_topic_that_is_deleted_with_open_requests_is_a_gap(stage):
    stage.send("requests", [payment()] * 50, partition=0)
    with Server(lambda it: None if ":batch" in it.path else stage.forward(it)) as node:
        stage.start("--timeout=3", urls=[node.url])
        eventually(lambda: any(":batch" in it.path for it in node.seen))
        stage.delete("requests")
        eventually(lambda: "cannot read the topic" in stage.ask())
        stage.create("requests")
        assert eventually(lambda: read_gaps(stage)) == [(0, 50, "deleted")]


def test_added_partitions_are_read_by_a_running_bridge(stage):
    stage.send("requests", [payment(request_id="first")])
    stage.start()
    eventually(lambda: stage.committed() == 1 and stage.read_metric("lag_messages", "outcomes") == 0)

    stage.add_partition("requests")
    stage.add_partition("outcomes")
    stage.send("requests", [payment(request_id="added")], partition=4)
    stage.send("outcomes", [{"request_id": "added", "metric": "chargeback", "value": True}], partition=4)
    eventually(lambda: stage.read_metric("messages_total", "outcomes") == 1 and stage.ask().startswith("200"))
    stage.stop()
    assert (len(stage.read("decisions")), stage.read("faults")) == (2, [])


def test_losses_in_new_partitions_and_topics_are_gaps_after_a_stop(stage):
    def lose_three_of_four(partition):
        stage.send("requests", [payment()] * 4, partition=partition)
        stage.expire(partition, before=3)
        stage.start()
        eventually(lambda: stage.read_metric("messages_total") == 1)
        stage.stop()
        return [(it["partition"], it["offset"], it["end_offset"], it["cause"]) for it in stage.read("faults")]

    assert lose_three_of_four(0) == [], "they expired before the flow's first start"
    stage.add_partition("requests")
    assert lose_three_of_four(4) == [(4, 0, 3, "expired")]

    stage.delete("requests")
    stage.create("requests")
    deleted = [(number, offset, None, "deleted") for number, offset in enumerate([4, 0, 0, 0, 4])]
    assert set(lose_three_of_four(0)[1:]) == {*deleted, (0, 0, 3, "expired")}
    assert lose_three_of_four(1)[7:] == [(1, 0, 3, "expired")]


@pytest.mark.parametrize("route", [":batch", "/offsets/"])
def test_the_lag_grows_while_a_call_of_a_node_hangs(stage, route):
    released = threading.Event()

    def hang(request):
        if route in request.path:
            released.wait(120)
        return stage.forward(request)

    stage.send("requests", [payment()])
    with Server(hang) as node:
        stage.start("--timeout=120", urls=[node.url])
        eventually(lambda: any(route in request.path for request in node.seen))
        stage.send("requests", [payment()] * 30)
        eventually(lambda: stage.read_metric("lag_messages") == 31 and stage.read_metric("lag_seconds") > 0)
        released.set()
        eventually(lambda: stage.read_metric("lag_messages") == stage.read_metric("lag_seconds") == 0)


def test_unread_outcomes_are_counted_and_refused_ones_name_their_field(stage):
    stage.send("requests", [payment(request_id="paid")])
    changes = [{}, {"metric": "CHARGEBACK"}, {"at": "never"}, {"value": None}, {"value": [1]}]
    good = {"request_id": "paid", "metric": "chargeback", "value": True}
    stage.send("outcomes", [good | change for change in changes], partition=0)
    stage.start()
    eventually(lambda: stage.committed("outcomes") == len(changes))

    assert stage.read_metric("unread_outcomes_total", "outcomes") == 1
    paths = {it["offset"]: [fault["path"] for fault in it["faults"]] for it in stage.read("faults")}
    assert paths == {2: ["at"], 3: ["value"], 4: ["value"]}


@pytest.mark.parametrize(("kind", "name"), [("topic", "outcomes"), ("group", "bridge")])
def test_the_rights_of_the_manual_suffice_and_a_missing_one_is_named(stage, kind, name):
    def allow(kind, name, operation="read"):
        return kind, stage.name(name), "literal", "User:bridge", "*", operation, "allow"

    # A resource with any ACL refuses all that no ACL allows.
    rights = [(closed, stage.flow, "prefixed", "User:other", "*", "read", "allow") for closed in ("topic", "group")]
    rights += [("broker", "kafka-cluster", "literal", "User:other", "*", "describe", "allow")]
    rights += [allow("topic", topic) for topic in ("requests", "outcomes", "records")]
    rights += [allow("topic", topic, "write") for topic in ("decisions", "faults", "records")]
    rights += [allow("group", group) for group in ("bridge", "bridge-outcomes", "bridge-records")]
    for created in stage.admin.create_acls([AclBinding(*right) for right in rights]).values():
        created.result()

    scram = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-512", "sasl.username=bridge"]
    stage.configure(*scram, f"sasl.password={PASSWORD}")
    stage.send("requests", [payment(), "bad"])
    bridge = stage.start(f"--brokers={stage.broker.sasl_address}", f"--records={stage.name('records')}")
    eventually(lambda: (stage.committed(), stage.committed("records")) == (2, 1) and stage.ask().startswith("200"))

    [deleted] = stage.admin.delete_acls([AclBindingFilter(*allow(kind, name))]).values()
    deleted.result()
    stage.send("requests", [payment()])
    assert bridge.wait(60) == 1
    assert f"READ on the {kind} {stage.name(name)}:" in stage.log()


def test_a_recreated_topic_is_decided_behind_a_proxy_that_blocks_offsets(stage):
    with Server(lambda it: NO_ROUTE if "/offsets/" in it.path else stage.forward(it)) as node:
        for count in (3, 5):
            stage.delete("requests")
            stage.create("requests")
            stage.send("requests", [payment(count)] * count, partition=0)
            stage.start(urls=[node.url])
            eventually(lambda count=count: stage.committed() == count)
            stage.stop()
    assert (stage.count_records(), stage.read("faults")) == (8, [])


def test_the_bridge_waits_for_valkey_by_default(stage, valkey):
    stage.put_flow("windows.tries >= 7", "decline", window_store="valkey")
    eventually(lambda: not stage.nodes.client.decide(stage.flow, {"card": "c"}, test=True)["degraded"])

    valkey.send_signal(signal.SIGSTOP)
    try:
        stage.send("requests", [payment(card="other")])
        stage.start("--no-wait-for-valkey")
        [degraded] = eventually(lambda: stage.read("decisions"))
        assert degraded["outcome"] == "approve" and degraded["degraded"]
        stage.stop()

        stage.send("requests", [payment()] * 100)
        stage.start()
        eventually(lambda: "Valkey" in stage.ask())
        assert stage.read("decisions") == [degraded]
    finally:
        valkey.send_signal(signal.SIGCONT)

    eventually(lambda: stage.committed() == 101)
    assert sum(it["outcome"] == "approve" for it in stage.read("decisions")) == 1 + 7


@pytest.mark.parametrize("cached", [0, 1_000])
def test_a_slow_source_answers_for_a_whole_backlog(stage, cached):
    stage.put_flow(sources={"vendor": {"path": f"/{stage.flow}/{{amount}}", "fields": {"risk": {"type": "int"}}}})
    # Cached answers let the calls grow, so that only the node can end the next one in time.
    amounts = [1] * cached + list(range(1, 501))
    stage.send("requests", [payment(amount, f"c{at}") for at, amount in enumerate(amounts)], partition=0)

    stage.start("--batch=500")
    eventually(lambda: stage.committed() == len(amounts))
    failed = ["source_failed:vendor" in decision["degraded"] for decision in stage.read("decisions")]
    assert (len(failed), sum(failed)) == (len(amounts), 0)
