"""A real broker of Apache Kafka on loopback, nodes, and bridges as processes between them."""

import contextlib
import json
import os
import socket
import subprocess
import sys
import time
import uuid
from types import SimpleNamespace

import httpx2
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic
from conftest import FLOW, ROOT, catch_up, eventually, program, put

import verdict

SECRET = "4111111111111111"
PASSWORD = "password-of-the-test"
INPUTS = ["requests", "outcomes"]
OUTPUTS = ["decisions", "resolutions", "records", "faults"]
PARTITIONS = range(4)
DAY_S = 86_400
# A client for each call would load all root certificates again.
HTTP = httpx2.Client(timeout=60, limits=httpx2.Limits(max_keepalive_connections=0))
PROPERTIES = """
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@{controller}
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://{plain},CONTROLLER://{controller},SASL_PLAINTEXT://{sasl}
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT
log.dirs=data
log.index.size.max.bytes=100000
log.cleaner.dedupe.buffer.size=2000000
message.max.bytes=4000000
auto.create.topics.enable=false
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
allow.everyone.if.no.acl.found=true
sasl.enabled.mechanisms=SCRAM-SHA-512,OAUTHBEARER
listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config={security}.scram.ScramLoginModule required;
listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config={security}.oauthbearer.OAuthBearerLoginModule required;
"""


def install(tool):
    return subprocess.check_output([ROOT / "scripts/install-tools", tool], text=True).strip()


def find_address():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def retry(call):
    """A broker refuses some calls for a moment after its start, and after a change of topics."""

    def attempt():
        with contextlib.suppress(KafkaException):
            return [call()]

    return eventually(attempt)[0]


def payment(amount=10, card=SECRET, **more):
    return {"input": {"card": card, "amount": amount}, **more}


def milliseconds_ago(seconds):
    return int((time.time() - seconds) * 1_000)


class Broker:
    def __init__(self, folder):
        self.folder = folder
        self.address = find_address()
        self.sasl_address = find_address()
        addresses = {"plain": self.address, "sasl": self.sasl_address, "controller": find_address()}
        (folder / "properties").write_text(PROPERTIES.format(**addresses, security="org.apache.kafka.common.security"))

        self.java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{install('kafka')}/*"]
        options = ["--cluster-id=dmVyZGljdC1vZi10ZXN0cw", "--config=properties"]
        options += ["--add-scram", f"SCRAM-SHA-512=[name=bridge,password={PASSWORD}]"]
        subprocess.run([*self.java, "kafka.tools.StorageTool", "format", *options], cwd=folder, check=True)

    def start(self):
        path = self.folder / "log"
        with open(path, "w") as log:
            self.process = subprocess.Popen([*self.java, "kafka.Kafka", "properties"], cwd=self.folder, stderr=log)
        eventually(lambda: self.process.poll() is not None or "Kafka Server started" in path.read_text())
        assert self.process.poll() is None, path.read_text()[-3_000:]

    def kill(self):
        self.process.kill()
        self.process.wait()


def run_broker(folder):
    broker = Broker(folder)
    try:
        broker.start()
        yield broker
    finally:
        broker.kill()


def run_nodes(folder, count, settings="", **variables):
    """`settings` are lines of TOML, for what no variable can set."""
    command = ["cluster", "up", str(count), "--empty", "--base-port", "8340"]
    try:
        started = program(*command, cwd=folder, env=os.environ | variables)
        if settings:
            program("cluster", "down", cwd=folder)
            for path in folder.glob("verdict-cluster/*/node.toml"):
                path.write_text(path.read_text() + settings)
            started = program(*command, cwd=folder, env=os.environ | variables)

        urls, pids = ([node[name] for node in started["nodes"]] for name in ("http", "pid"))
        with verdict.Client(urls, started["api_key"]) as client:
            label = {"label": "pay_fraud", "outcomes": [{"outcome": "chargeback", "means": "positive"}]}
            objects = [put("label", "pay_fraud", {**label, "mature_after": "30d"})]
            client.change([*objects, put("queue", "desk", {"queue": "desk"})], "the tests of the bridge")
            yield SimpleNamespace(folder=folder, urls=urls, pids=pids, key=started["api_key"], client=client)
    finally:
        program("cluster", "down", cwd=folder)


def run_stage(broker, nodes, folder):
    stage = Stage(broker, nodes, folder)
    yield stage
    for bridge in stage.bridges:
        bridge.kill()
        bridge.wait()
    for consumer in stage.consumers.values():
        consumer.close()
    print(stage.log())
    assert not any(text in stage.log() for text in (SECRET, PASSWORD, "Traceback"))


class Stage:
    """New topics, a new flow, and the bridges between them. Names of topics and groups begin with the flow's."""

    def __init__(self, broker, nodes, folder):
        self.broker = broker
        self.nodes = nodes
        self.folder = folder
        self.flow = f"pay{uuid.uuid4().hex[:8]}"
        self.bridges = []
        self.consumers = {}
        self.seen = []
        self.put_flow()

        self.settings = {"bootstrap.servers": broker.address, "log_level": 2}
        self.admin = AdminClient(self.settings)
        self.create(*INPUTS, *OUTPUTS)
        self.reader = self.consumer("reader")
        self.reader.assign([partition for topic in OUTPUTS for partition in self.list_partitions(topic, 0)])
        self.configure()
        (folder / "log").touch()

    def put_flow(self, when='amount > 1000 && card != "x"', outcome="review", **more):
        fields = {**FLOW["fields"], "card": {"type": "symbol", "sensitive": True}}
        rule = {"id": "large", "when": when, "then": {"outcome": outcome}}
        flow = put("flow", self.flow, {**FLOW, "flow": self.flow, "fields": fields, "rules": [self.flow], **more})
        rules = put("rule_set", self.flow, {"rule_set": self.flow, "flow": self.flow, "rules": [rule]})
        self.nodes.client.change([flow, rules], "a flow for one test")
        catch_up(self.nodes.urls, self.nodes.key)

    def configure(self, *lines):
        quick = ["# Quick rebalances", "session.timeout.ms=6000", "heartbeat.interval.ms=500"]
        (self.folder / "config").write_text("\n".join([*quick, *lines]))

    def name(self, short_name):
        return f"{self.flow}-{short_name}"

    def list_partitions(self, topic, *offset):
        return [TopicPartition(self.name(topic), at, *offset) for at in PARTITIONS]

    def create(self, *topics):
        for created in self.admin.create_topics([NewTopic(self.name(it), len(PARTITIONS)) for it in topics]).values():
            created.result()
        eventually(lambda: set(map(self.name, topics)) <= self.admin.list_topics(timeout=60).topics.keys())
        self.producer = Producer({**self.settings, "message.max.bytes": 4_000_000, "enable.idempotence": True})

    def add_partition(self, topic):
        name = self.name(topic)
        self.admin.create_partitions([NewPartitions(name, len(PARTITIONS) + 1)])[name].result()
        eventually(lambda: len(PARTITIONS) in self.producer.list_topics(name, 60).topics[name].partitions)

    def delete(self, topic):
        self.admin.delete_topics([self.name(topic)])[self.name(topic)].result()
        eventually(lambda: self.name(topic) not in self.admin.list_topics(timeout=60).topics)

    def expire(self, partition, before):
        """Has the effect of retention."""
        # The client may not have seen an added partition yet.
        self.admin.list_topics(self.name("requests"), 60)
        [deleted] = self.admin.delete_records([TopicPartition(self.name("requests"), partition, before)]).values()
        deleted.result()

    def consumer(self, group):
        if group not in self.consumers:
            own = {"group.id": self.name(group), "enable.auto.commit": False, "fetch.wait.max.ms": 100}
            self.consumers[group] = Consumer(self.settings | own)
        return self.consumers[group]

    def start(self, *more, urls=None, key=None, topics=("requests", "decisions", "outcomes", "faults"), group="bridge"):
        self.listener = find_address()
        command = [sys.executable, "-m", "verdict.kafka", f"--brokers={self.broker.address}", f"--flow={self.flow}"]
        command += [f"--group={self.name(group)}", "--config=config", "--batch=20", f"--listen={self.listener}"]
        command += [*(f"--{topic}={self.name(topic)}" for topic in topics), *more]
        variables = {"VERDICT_URL": ",".join(urls or self.nodes.urls), "VERDICT_API_KEY": key or self.nodes.key}
        with open(self.folder / "log", "a") as log:
            self.bridges.append(subprocess.Popen(command, env=os.environ | variables, cwd=self.folder, stderr=log))
        return self.bridges[-1]

    def stop(self):
        self.bridges[-1].terminate()
        assert self.bridges[-1].wait(60) == 0

    def log(self):
        return (self.folder / "log").read_text()

    def ask(self, path="/healthz"):
        """Returns the status and the text of the newest bridge's response."""
        try:
            response = HTTP.get(f"http://{self.listener}{path}")
        except httpx2.ConnectError:
            return ""
        return f"{response.status_code} {response.text}"

    def read_metric(self, name, topic="requests"):
        prefix = f'verdict_kafka_{name}{{direction="{topic}"'
        values = [line.split()[-1] for line in self.ask("/metrics").splitlines() if line.startswith(prefix)]
        return float(values[0] if values else "nan")

    def send(self, topic, values, **options):
        for at, value in enumerate(values):
            content = json.dumps(value) if isinstance(value, dict) else value
            self.producer.produce(self.name(topic), content, f"{SECRET}-{at}", **options)
        assert self.producer.flush(60) == 0

    def send_bursts(self, count, padding=0):
        """Sends old bursts of 20 payments across all partitions. A limit lets 7 of each pass."""
        self.put_flow("windows.tries >= 7", "decline")
        began = milliseconds_ago(3_000)
        for at in range(count * 20):
            content = json.dumps(payment(card=f"c{at // 20}")) + " " * padding
            self.producer.produce(self.name("requests"), content, partition=at % 4, timestamp=began + at * 100)
        assert self.producer.flush(60) == 0

    def read(self, topic):
        """Returns all that the topic has by now."""
        ends = retry(lambda: self.reader.offsets_for_times(self.list_partitions(topic, -1), 60))

        def has_all():
            self.seen += [message for message in self.reader.consume(10_000, 0.05) if not message.error()]
            return sum(it.topic() == self.name(topic) for it in self.seen) >= sum(end.offset for end in ends)

        eventually(has_all)
        assert not any(SECRET.encode() in it.key() + it.value() for it in self.seen)
        return [json.loads(it.value()) for it in self.seen if it.topic() == self.name(topic)]

    def read_ranges(self, error="gap"):
        faults = [fault for fault in self.read("faults") if fault["error"] == error]
        return sorted((fault["partition"], fault["offset"], fault["end_offset"], fault["cause"]) for fault in faults)

    def committed(self, topic="requests", group="bridge"):
        consumer = self.consumer(group if topic == "requests" else f"{group}-{topic}")
        return sum(max(it.offset, 0) for it in retry(lambda: consumer.committed(self.list_partitions(topic), 60)))

    def forward(self, request, node=0):
        headers = {"Authorization": request.headers["Authorization"], "Content-Type": "application/json"}
        method = "POST" if request.body else "GET"
        url = self.nodes.urls[node] + request.path
        response = HTTP.request(method, url, content=request.body, headers=headers)
        return response.status_code, {}, response.content

    def count_records(self):
        return len(self.nodes.client.search(flow=self.flow, limit=None, partial=True))

    def check_one_decision_each(self, count):
        eventually(lambda: self.committed() == count)
        pairs = {(it["request_id"], it["decision_id"]) for it in self.read("decisions")}
        assert len(pairs) == len(dict(pairs)) == count
        assert self.read("faults") == []
        eventually(lambda: self.count_records() == count)
