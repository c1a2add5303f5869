"""The bridge as a process, between librdkafka's mock cluster and three nodes of its own. The last test kills one."""

import json
import os
import signal
import subprocess
import sys
import time
import uuid
from types import SimpleNamespace

import httpx2
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from conftest import FLOW, Server, catch_up, eventually, new_key, program, put

import verdict

SECRET = "4111111111111111"
INPUTS = ["requests", "outcomes"]
OUTPUTS = ["decisions", "resolutions", "records", "faults"]
BUSY = 429, {}, json.dumps({"status": 429, "code": "VD0804", "detail": "busy", "faults": []}).encode()


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("kafka")
    try:
        started = program("cluster", "up", "3", "--empty", "--base-port", "8340", cwd=folder)
        urls, pids = ([node[name] for node in started["nodes"]] for name in ("http", "pid"))
        with verdict.Client(urls, started["api_key"]) as client:
            label = {"label": "pay_fraud", "outcomes": [{"outcome": "chargeback", "means": "positive"}]}
            objects = [put("label", "pay_fraud", {**label, "mature_after": "30d"})]
            client.change([*objects, put("queue", "desk", {"queue": "desk"})], "the tests of the bridge")
            yield SimpleNamespace(folder=folder, urls=urls, pids=pids, key=started["api_key"], client=client)
    finally:
        program("cluster", "down", cwd=folder)


class Stage:
    """New brokers, a new flow, and the bridges between them."""

    def __init__(self, nodes, folder):
        self.nodes, self.folder, self.flow, self.bridges = nodes, folder, f"pay{uuid.uuid4().hex[:8]}", []
        fields = {**FLOW["fields"], "card": {"type": "symbol", "sensitive": True}}
        rule = {"id": "large", "when": 'amount > 1000 && card != "x"', "then": {"outcome": "review"}}
        flow = put("flow", self.flow, {**FLOW, "flow": self.flow, "fields": fields, "rules": [self.flow]})
        rules = put("rule_set", self.flow, {"rule_set": self.flow, "flow": self.flow, "rules": [rule]})
        nodes.client.change([flow, rules], "a flow for one test")
        catch_up(nodes.urls, nodes.key)
        self.producer = Producer({"test.mock.num.brokers": 3, "message.max.bytes": 4_000_000})
        self.brokers = ",".join(f"{it.host}:{it.port}" for it in self.producer.list_topics().brokers.values())
        self.partitions = {it: self.producer.list_topics(it).topics[it].partitions for it in INPUTS + OUTPUTS}
        self.reader = self.open_consumer("reader")
        self.reader.assign([TopicPartition(topic, at, 0) for topic in OUTPUTS for at in self.partitions[topic]])
        self.seen = []
        (folder / "config").write_text("# Quick rebalances\nsession.timeout.ms=6000\nheartbeat.interval.ms=500\n")

    def open_consumer(self, group):
        return Consumer({"bootstrap.servers": self.brokers, "group.id": group, "enable.auto.commit": False})

    def start(self, *more, urls=None, key=None, topics=("requests", "decisions", "outcomes", "faults")):
        command = [sys.executable, "-m", "verdict.kafka", f"--brokers={self.brokers}", f"--flow={self.flow}"]
        command += ["--group=bridge", "--config=config", "--batch=20", *(f"--{it}={it}" for it in topics), *more]
        variables = {"VERDICT_URL": ",".join(urls or self.nodes.urls), "VERDICT_API_KEY": key or self.nodes.key}
        with open(self.folder / "log", "a") as log:
            self.bridges.append(subprocess.Popen(command, env=os.environ | variables, cwd=self.folder, stderr=log))
        return self.bridges[-1]

    def log(self):
        return (self.folder / "log").read_text()

    def send(self, topic, values, **options):
        for at, value in enumerate(values):
            content = json.dumps(value) if isinstance(value, dict) else value
            self.producer.produce(topic, content, f"{SECRET}-{at}", **options)
        assert self.producer.flush(60) == 0

    def read(self, topic):
        """Returns all that the topic has by now."""
        ends = [self.reader.get_watermark_offsets(TopicPartition(topic, at), 60)[1] for at in self.partitions[topic]]

        def has_all():
            self.seen += self.reader.consume(1_000, 0.05)
            return sum(it.topic() == topic for it in self.seen) >= sum(ends)

        eventually(has_all)
        assert not any(SECRET.encode() in it.key() + it.value() for it in self.seen)
        return [json.loads(it.value()) for it in self.seen if it.topic() == topic]

    def committed(self, topic="requests"):
        consumer = self.open_consumer("bridge" if topic == "requests" else f"bridge-{topic}")
        offsets = consumer.committed([TopicPartition(topic, at) for at in self.partitions[topic]], 60)
        consumer.close()
        return sum(max(it.offset, 0) for it in offsets)

    def forward(self, request, node=0):
        headers = {name: request.headers[name] for name in ("Authorization", "Content-Type")}
        response = httpx2.post(self.nodes.urls[node] + request.path, content=request.body, headers=headers, timeout=60)
        return response.status_code, {}, response.content

    def check_one_decision_each(self, count):
        eventually(lambda: self.committed() == count)
        pairs = {(it["request_id"], it["decision_id"]) for it in self.read("decisions")}
        assert len(pairs) == len(dict(pairs)) == count
        assert self.read("faults") == []
        eventually(lambda: len(self.nodes.client.search(flow=self.flow, limit=None, partial=True)) == count)


@pytest.fixture
def stage(nodes, tmp_path):
    stage = Stage(nodes, tmp_path)
    yield stage
    for bridge in stage.bridges:
        bridge.kill()
        bridge.wait()
    stage.reader.close()
    print(stage.log())
    assert SECRET not in stage.log()


def payment(amount=10, **more):
    return {"input": {"card": SECRET, "amount": amount}, **more}


def test_bad_messages_give_their_place_and_stop_no_others(stage):
    bad = [SECRET + "{", None, "[" * 5_000, payment(f"x{SECRET}"), payment(**{SECRET: 1}), payment(request_id=[SECRET])]
    bad += [payment("9" * 2_200_000), payment(11, request_id="own")]
    exact = '{"request_id": "own", "input": {"card": "c", "amount": 0.1234567890123456789}}'
    sent_at = int(time.time()) - 600
    stage.send("requests", [exact, *bad, payment()], partition=1, timestamp=sent_at * 1_000)
    stage.start("--batch=3", key=new_key(stage.nodes, "bridge", "--role", "decider"))
    eventually(lambda: stage.committed() == len(bad) + 2)
    faults = {it["offset"]: it for it in stage.read("faults")}
    assert sorted(faults) == list(range(1, len(bad) + 1))
    assert [faults[at]["code"] for at in (1, 4, 8)] == ["VD0401", "VD0402", "VD0405"]
    assert (faults[4]["topic"], faults[4]["partition"], faults[4]["faults"][0]["path"]) == (
        "requests",
        1,
        "input.amount",
    )
    decisions = {it["request_id"]: it for it in stage.read("decisions")}
    assert decisions.keys() == {"own", "requests:1:9"}
    assert decisions["own"]["as_of"] == time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(sent_at))
    assert "0.1234567890123456789" in str(stage.nodes.client.search(flow=stage.flow, request_id="own"))


def test_a_busy_node_pauses_requests_and_outcomes_wait_for_their_decisions(stage):
    is_busy = True
    with Server(lambda request: BUSY if is_busy and ":batch" in request.path else stage.forward(request)) as node:
        stage.send("requests", [payment(request_id=f"order-{at}") for at in range(70)])
        outcomes = [{"request_id": name, "metric": "chargeback", "value": True} for name in ("order-69", SECRET)]
        stage.send("outcomes", [*outcomes, {"unit": SECRET}], partition=0)
        stage.start("--timeout=3", urls=[node.url])
        eventually(lambda: "cause=VD0804" in stage.log() and "cause=VD0404" in stage.log())
        assert (stage.committed(), stage.committed("outcomes"), stage.read("decisions")) == (0, 0, [])
        is_busy = False
        eventually(lambda: (stage.committed(), stage.committed("outcomes")) == (70, 3))
    assert sorted((it["offset"], it["code"]) for it in stage.read("faults")) == [(1, "VD0404"), (2, "VD0408")]
    decisions = {it["request_id"]: it["decision_id"] for it in stage.read("decisions")}
    assert len(decisions) == 70
    assert len(stage.nodes.client.explain(decisions["order-69"])["outcomes"]) == 1


def test_streams_go_on_at_their_cursor_in_another_bridge(stage):
    client, decided = stage.nodes.client, []
    for turn in range(2):
        bridge = stage.start(topics=["resolutions", "records"])
        decided.append(client.decide(stage.flow, {"card": f"{SECRET}{turn}", "amount": 5_000})["decision_id"])
        client.resolve_case(eventually(lambda: client.next_case("desk")), "fraud")
        eventually(lambda: all(decided[-1] in str(stage.read(topic)) for topic in ("resolutions", "records")))
        bridge.terminate()
        assert bridge.wait(60) == 0
    assert [it["decision_id"] for it in stage.read("records")] == decided
    resolved = [(*it["decisions"], it["reviews"][-1]["reason"]) for it in stage.read("resolutions")]
    assert resolved == [(name, "fraud") for name in decided]


@pytest.mark.parametrize(("option", "error"), [("--flow=absent", "VD0403"), ("--config=small", "too large")])
def test_a_wrong_setup_ends_the_bridge_without_a_commit(stage, option, error):
    (stage.folder / "small").write_text("message.max.bytes=1000")
    stage.send("requests", [payment(request_id="é" * 128)])
    assert stage.start(option).wait(60) == 1
    assert error in stage.log()
    assert (stage.committed(), stage.read("faults")) == (0, [])


def test_each_message_has_one_decision_after_kills_of_the_bridge(stage):
    def kill_before_the_response(request):
        response = stage.forward(request)
        return first.kill() if len(node.seen) == 3 else response

    def refuse_the_last_item(request):
        """Leaves a batch published, and not committed."""
        items = json.loads(stage.forward(request)[2])["items"]
        return 200, {}, json.dumps({"items": [*items[:-1], json.loads(BUSY[2])]}).encode()

    stage.send("requests", [payment()] * 300, partition=0)
    with Server(kill_before_the_response) as node:
        first = stage.start(urls=[node.url])
        assert first.wait(60) == -signal.SIGKILL
    published = len(stage.read("decisions"))
    with Server(refuse_the_last_item) as node:
        second = stage.start("--timeout=3", urls=[node.url])
        eventually(lambda: len(stage.read("decisions")) > published)
        second.kill()
    stage.send("requests", [payment()] * 100)
    stage.start()
    stage.start()
    stage.check_one_decision_each(400)
    assert len(stage.read("decisions")) > 400


def test_each_message_has_one_decision_after_a_kill_of_its_node(stage):
    def kill_before_the_response(request):
        response = stage.forward(request, node=int(len(balancer.seen) > 3))
        return os.kill(stage.nodes.pids[0], signal.SIGKILL) if len(balancer.seen) == 3 else response

    stage.send("requests", [payment()] * 100)
    with Server(kill_before_the_response) as balancer:
        stage.start(urls=[balancer.url])
        eventually(lambda: stage.committed() == 100)
    program("cluster", "down", cwd=stage.nodes.folder)
    program("cluster", "up", "3", "--empty", "--base-port", "8340", cwd=stage.nodes.folder)
    stage.check_one_decision_each(100)
