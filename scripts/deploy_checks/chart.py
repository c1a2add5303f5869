"""The chart against Kubernetes' API server and controllers. No kubelet runs, so pods are admitted and never start."""

import contextlib
import json
import os
import secrets
import subprocess
import tomllib
from pathlib import Path

from .common import DEPLOY, ROOT, Json, attempt, make_certificate, require, run, wait
from .hosts import BRIDGE

CHART = DEPLOY / "chart"
NAMESPACE = "payments"
EVERYTHING = {
    "replicas": 5,
    "image": {"digest": "sha256:" + "0" * 64},
    "ipv6": True,
    "serviceAccount": {"create": True, "annotations": {"eks.amazonaws.com/role-arn": "role"}},
    "spread": {"zones": "DoNotSchedule"},
    "tls": {"existingSecret": "certificate"},
    "backup": {"url": "s3://records/verdict", "existingSecret": "store", "encryptionSecret": "backup"},
    "ingress": {"enabled": True, "host": "verdict.example", "tlsSecret": "public"},
    "monitoring": {"enabled": True},
    "upgrade": {"hooks": "never"},
    "settings": {"inference": {"models_bytes_max": 1 << 32}, "node": {"learning": False}},
}
REFUSED = {
    "replica=3": "replica",
    "founders=2": "founders",
    "replicas=2": "3 founders must run",
    "founders=1": "would found a second cluster",
    "image.digest=latest": "digest",
    "backup.url=records": "url",
    "backup.url=s3://records": "encryptionSecret",
    "backup.url=s3://records,backup.keys.url=s3://records/keys": "encryptionSecret",
    "existingSecret=own": "tls.enabled=false",
    "ingress.enabled=true": "Set ingress.host",
    "ingress.enabled=true,ingress.host=verdict.example": "Set ingress.tlsSecret",
    "recovery.command=restore,recovery.pod=3": "must be a founder",
}


def render(values: Json) -> dict[str, Json]:
    """Returns the chart's objects by `Kind/name`, without a server."""
    text = run("helm", "template", "verdict", CHART, "--namespace", NAMESPACE, "--values=-", text=json.dumps(values))
    text = run("kubectl", "annotate", "--local", "--filename=-", "--output=json", "rendered=true", text=text)
    objects = json.loads("[" + text.replace("\n}\n{", "\n},\n{") + "]")
    return {f"{item['kind']}/{item['metadata']['name']}": item for item in objects}


def start(stack: contextlib.ExitStack, line: str) -> None:
    with open(f"{line.split()[0]}.log", "w") as log:
        process = stack.enter_context(subprocess.Popen(line.split(), stdout=log, stderr=log))
    stack.callback(process.kill)


def start_kubernetes(stack: contextlib.ExitStack) -> None:
    token = secrets.token_hex(16)
    Path("tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    make_certificate(Path("server.pem"), Path("server.key"), "localhost")
    server = {"server": "https://localhost:6443", "certificate-authority": "server.pem"}
    config = {
        "clusters": [{"name": "own", "cluster": server}],
        "users": [{"name": "own", "user": {"token": token}}],
        "contexts": [{"name": "own", "context": {"cluster": "own", "user": "own", "namespace": NAMESPACE}}],
        "current-context": "own",
    }
    Path(os.environ["KUBECONFIG"]).write_text(json.dumps(config))
    # In memory, so that a busy disk causes no timeout.
    start(stack, f"etcd --data-dir=/run/etcd-{token}")
    start(
        stack,
        f"kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address={BRIDGE} --bind-address=127.0.0.1"
        " --tls-cert-file=server.pem --tls-private-key-file=server.key --token-auth-file=tokens.csv"
        " --service-account-issuer=own --service-account-key-file=server.pem --authorization-mode=RBAC"
        " --service-account-signing-key-file=server.key --service-cluster-ip-range=10.96.0.0/16",
    )
    wait("the API server is ready", lambda: run("kubectl", "get", "--raw=/readyz"))
    running = "statefulset,serviceaccount,disruption,job,garbagecollector,pvc-protection"
    controllers = f"--controllers={running} --leader-elect=false --secure-port=0"
    start(stack, f"kube-controller-manager --kubeconfig={os.environ['KUBECONFIG']} {controllers}")
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": labels}})
    # Stand-ins for the kinds of the Prometheus operator. They accept any field.
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind in ("ServiceMonitor", "PrometheusRule"):
        names = {"kind": kind, "plural": f"{kind.lower()}s"}
        versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
        spec = {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": names, "versions": versions}
        head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
        create({**head, "metadata": {"name": f"{names['plural']}.{spec['group']}"}, "spec": spec})
    wait("the account of pods exists", lambda: get("serviceaccount/default"))
    wait("the new kinds are served", lambda: get("servicemonitors,prometheusrules"))


def create(item: Json) -> None:
    run("kubectl", "create", "--filename=-", text=json.dumps(item))


def get(*names: str) -> Json:
    return json.loads(run("kubectl", "get", "--output=json", *names))


def install(values: Json) -> None:
    run("helm", "upgrade", "--install", "--reset-values", "verdict", CHART, "--values=-", text=json.dumps(values))


def await_pods(selector: str, count: int) -> None:
    pods = f"--selector={selector}"
    wait(f"{count} pods with {selector} are admitted", lambda: len(get("pods", pods)["items"]) == count)


def check_values() -> None:
    run("helm", "lint", "--strict", CHART)
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    require(f"appVersion: {version}\n" in (CHART / "Chart.yaml").read_text(), f"the chart's appVersion is {version}")
    for assignment, message in REFUSED.items():
        done = attempt("helm", "template", CHART, "--set", assignment)
        require(done.returncode and message in done.stderr.partition("Error")[2], f"{assignment}: {done.stderr}")
    nodes = [render({"replicas": count})["StatefulSet/verdict"]["spec"]["template"] for count in (3, 5)]
    require(nodes[0] == nodes[1], "scaling restarts no pod")


def check_everything() -> None:
    install(EVERYTHING)
    await_pods("app.kubernetes.io/name=verdict", 5)
    # The added pods have the new template.
    require("HTTPS" in json.dumps(get("pod/verdict-4")["spec"]), "the probes use TLS")
    pod = get("pod/verdict-4")["spec"]
    require(pod["containers"][0]["image"].endswith("@sha256:" + "0" * 64), "the digest pins the image")
    require(get("serviceaccount", pod["serviceAccountName"])["metadata"]["annotations"], "the pods have the account")
    domains = {rule["whenUnsatisfiable"]: rule.get("minDomains") for rule in pod["topologySpreadConstraints"]}
    require(domains == {"DoNotSchedule": 3, "ScheduleAnyway": None}, "a required spread needs three zones")
    settings = tomllib.loads(get("configmap/verdict")["data"]["node.toml"])
    addresses = [settings["http"]["address"], settings["cluster"]["peer_address"], settings["admin"]["address"]]
    require(all(address.startswith("[::]:") for address in addresses), "all ports listen on IPv6")
    require(repr(settings["inference"]["models_bytes_max"]) == str(1 << 32), "an integer stays one")
    require(settings["node"]["learning"] is False and settings["node"]["data_dir"], "settings are merged")
    require(len(settings["cluster"]["peers"]) == settings["cluster"]["expect"] == 3, "only the founders are peers")
    scraped = get("servicemonitor/verdict")["spec"]
    labels = ",".join(f"{name}={value}" for name, value in scraped["selector"]["matchLabels"].items())
    (service,) = get("services", f"--selector={labels}")["items"]
    require(service["spec"]["publishNotReadyAddresses"], "the peers' Service has pods that are not ready")
    require(scraped["endpoints"][0]["port"] == service["spec"]["ports"][0]["name"], "the scraped port exists")
    rules = [rule for group in get("prometheusrule/verdict")["spec"]["groups"] for rule in group["rules"]]
    source = (ROOT / "config/observability/alerts.yaml").read_text()
    require(sum("alert" in rule for rule in rules) == source.count("- alert:"), "the chart has every alert rule")
    job = scraped["endpoints"][0]["relabelings"][0]["replacement"]
    require(any(f'job="{job}"' in rule["expr"] for rule in rules), "the rules name the scraped job")
    require(json.loads(get("configmap/verdict-dashboard")["data"]["verdict.json"])["panels"], "the dashboard is whole")
    require(get("ingress/verdict")["spec"]["tls"], "the Ingress has its certificate")
    wait("the disruption budget covers the pods", lambda: get("pdb/verdict")["status"]["desiredHealthy"] == 4)


def has_tls() -> bool:
    return "tls_certificate" in tomllib.loads(get("configmap/verdict")["data"]["node.toml"])["http"]


def check_tls() -> None:
    require(has_tls(), "a new installation has TLS")
    certificate = get("secret/verdict-certificate")["data"]
    install({})
    require(has_tls() and get("secret/verdict-certificate")["data"] == certificate, "an upgrade keeps the certificate")
    install({"tls": {"enabled": False}})
    install({})
    require(not has_tls(), "an upgrade does not switch TLS on")


def check() -> str:
    check_values()
    with contextlib.ExitStack() as stack:
        start_kubernetes(stack)
        refusal = attempt("kubectl", "run", "unconfined", "--image=any").stderr
        require("violates PodSecurity" in refusal, f"the namespace enforces the profile restricted: {refusal}")
        install({})
        await_pods("app.kubernetes.io/name=verdict", 3)
        first = get("secret/verdict")["data"]
        require(len(set(first.values())) == 4, "the four secrets differ")
        check_tls()
        check_everything()
        run("helm", "uninstall", "verdict")
        install({"recovery": {"command": "restore"}})
        await_pods("job-name=verdict-recovery", 1)
        require(get("statefulset/verdict")["spec"]["replicas"] == 0, "no node runs beside a recovery")
        require(get("secret/verdict")["data"] == first, "an upgrade and a new install keep the secrets")
    return "installed, scaled, removed and installed again in a restricted namespace"
