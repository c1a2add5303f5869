"""The chart's pods as processes: their arguments, variables and volumes come from the rendered objects."""

import base64
import os
import random
import secrets
import shutil
import time
from pathlib import Path

from .chart import NAMESPACE, render
from .client import Client, await_cluster, await_operator, find_leader
from .common import Json, make_certificate, require, wait
from .hosts import Host, make_volume

DATA = "/var/lib/verdict"


class Release:
    """A rendered chart, with a folder for each of its ConfigMaps, Secrets and claims."""

    def __init__(self, values: Json) -> None:
        self.objects = render(values)
        shutil.rmtree("release", ignore_errors=True)
        for name, item in self.objects.items():
            for file, text in item.get("data", {}).items():
                path = Path("release", name, file)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(base64.b64decode(text) if item["kind"] == "Secret" else text.encode())
        if secret := values.get("existingSecret"):
            for file in ("cluster-secret", "operator-secret", "api-key", "metrics-key"):
                Path("release/Secret", secret).mkdir(parents=True, exist_ok=True)
                Path("release/Secret", secret, file).write_text(secrets.token_hex(32))
        self.api_key = Path("release/Secret", secret or "verdict", "api-key").read_text()
        self.certificate = None
        if "Secret/verdict-certificate" in self.objects:
            self.certificate = Path("release/Secret/verdict-certificate/ca.crt")
        if secret := values.get("tls", {}).get("existingSecret"):
            self.certificate = make_volume(Path("release/Secret", secret)) / "tls.crt"
            make_certificate(self.certificate, self.certificate.with_name("tls.key"), "localhost")

    def pod(self, number: int, template: Json = None) -> Host:
        nodes = self.objects["StatefulSet/verdict"]["spec"]
        name, spec = f"verdict-{number}", (template or nodes["template"])["spec"]
        (container,) = spec["containers"]
        host = Host(f"{name}.{nodes['serviceName']}.{NAMESPACE}.svc.cluster.local", ["verdict"], {}, {})
        host.command += container["args"]
        for variable in container["env"]:
            host.environment[variable["name"]] = variable.get("value", name).replace("$(POD)", name)
        volumes = {"data": {"persistentVolumeClaim": {"claimName": f"data-{name}"}}}
        volumes |= {volume["name"]: volume for volume in spec["volumes"]}
        for mount in container["volumeMounts"]:
            match volumes[mount["name"]]:
                case {"configMap": {"name": source}}:
                    host.read_only[mount["mountPath"]] = Path("release/ConfigMap", source)
                case {"secret": {"secretName": source}}:
                    host.read_only[mount["mountPath"]] = Path("release/Secret", source)
                case {"persistentVolumeClaim": {"claimName": source}}:
                    claim = Path("release", source)
                    host.writable[mount["mountPath"]] = claim if claim.exists() else make_volume(claim)
        host.key = self.api_key
        host.certificate = self.certificate
        return host

    def start(self) -> list[Host]:
        """Starts the pods in a random order, at once or up to two seconds apart."""
        nodes = [self.pod(number) for number in range(self.objects["StatefulSet/verdict"]["spec"]["replicas"])]
        longest_s = random.choice([0, 0.1, 2])
        for node in random.sample(nodes, len(nodes)):
            node.start()
            time.sleep(random.uniform(0, longest_s))
        return nodes


def lose_volume(node: Host) -> None:
    node.kill()
    make_volume(node.writable[DATA])
    node.start()


def lose_address(node: Host) -> None:
    node.kill()
    node.start()


def restart(node: Host) -> None:
    node.stop()
    node.start()


def finish(client: Client, nodes: list[Host], first: Json) -> str:
    require(await_cluster(nodes)["cluster_id"] == first["cluster_id"], "the cluster is still the first one")
    client.require_changes(nodes)
    for node in nodes:
        await_operator(node)
    for node in nodes:
        node.kill()
    return (
        f"{len(client.flags)} changes kept, {client.decisions} decisions, no failed request;"
        f" the longest took {client.longest_s:.1f} s with its retries"
    )


def check_cluster() -> str:
    release = Release({"settings": {"node": {"drain_delay_ms": 500}}})
    nodes = [release.pod(number) for number in range(3)]
    for node in nodes[1:]:
        node.start()
    wait("two of three founders are not ready", lambda: "VD0625" in nodes[1].request("/readyz")[1])
    wait("a node that waits is alive", lambda: nodes[1].request("/healthz")[0] == 200)
    nodes[0].start()
    first, client = await_cluster(nodes), Client(nodes)

    def faults() -> None:
        lose_volume(find_leader(nodes))
        await_cluster(nodes)
        restart(find_leader(nodes))
        await_cluster(nodes)
        fourth = release.pod(3)
        fourth.start()
        nodes.append(fourth)
        await_cluster(nodes)

    client.run_during(faults)
    return f"formed, lost a volume, changed an address and grew; {finish(client, nodes, first)}"


def check_faults() -> str:
    nodes = Release({}).start()
    first, client = await_cluster(nodes), Client(nodes)

    def faults() -> None:
        for fault in (lose_volume, lose_address, restart):
            for node in nodes:
                start = time.monotonic()
                fault(node)
                await_cluster(nodes)
                print(f"  {fault.__name__} of {node.name.split('.')[0]}: whole after {time.monotonic() - start:.1f} s")
        for node in nodes:
            lose_address(node)
        await_cluster(nodes)

    client.run_during(faults)
    return finish(client, nodes, first)


def grow_single_node() -> None:
    release = Release({"replicas": 1, "founders": 1})
    nodes = release.start()
    first, client = await_cluster(nodes), Client(nodes)
    client.change()
    Path("release/ConfigMap/verdict/node.toml").write_text(render({})["ConfigMap/verdict"]["data"]["node.toml"])
    for number in (1, 2):
        nodes.append(release.pod(number))
        nodes[number].start()
    await_cluster(nodes)
    restart(nodes[0])
    finish(client, nodes, first)


def check_starts() -> str:
    durations = []
    for _ in range(int(os.environ.get("STARTS", "50"))):
        nodes = Release({}).start()
        start = time.monotonic()
        await_cluster(nodes)
        durations.append(time.monotonic() - start)
        for node in nodes:
            node.kill()
    # Pods that are not among the peers start at the same time.
    nodes = Release({"replicas": 5}).start()
    await_cluster(nodes)
    for node in nodes:
        node.kill()
    grow_single_node()
    durations.sort()
    return (
        f"one cluster in each of {len(durations)} starts; three voters {durations[len(durations) // 2]:.1f} s"
        f" after the last start in the median, {durations[-1]:.1f} s at most;"
        " also five pods at once, and one that grew to three"
    )


def check_recovery() -> str:
    values = {"existingSecret": "own", "backup": {"existingClaim": "backups"}, "tls": {"existingSecret": "certificate"}}
    release = Release(values)
    nodes = release.start()
    earlier, client = await_cluster(nodes), Client(nodes)
    for command, survivor in (("recover", 1), ("restore", 0)):
        client.change()
        client.require_changes(nodes)
        decision = client.decide()
        if command == "restore":
            target = ["--url", "https://localhost:7700", "--ca", "/run/verdict/tls/tls.crt"]
            nodes[0].execute("verdict", "backup", *target, "--key", "/run/verdict/secrets/api-key")
        for number, node in enumerate(nodes):
            node.kill()
            if command == "restore" or number != survivor:
                make_volume(node.writable[DATA])
        objects = render({**values, "recovery": {"command": command, "pod": survivor}})
        job = release.pod(survivor, objects["Job/verdict-recovery"]["spec"]["template"])
        job.connect()
        job.execute(*job.command)
        job.disconnect()
        for node in nodes:
            node.start()
        view = await_cluster(nodes)
        require(view["cluster_id"] != earlier["cluster_id"], f"{command} begins a new cluster")
        earlier = view
        client.require_changes(nodes)
    wait("a decision of the backup is explained", lambda: nodes[2].get(f"/v1/decisions/{decision}"))
    finish(client, nodes, earlier)
    return "the chart's Job recovered from one volume, and restored from a backup, with TLS"
