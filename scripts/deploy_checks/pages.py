"""The commands and values of the chart's pages, as they are printed. This script does what a kubelet would."""

import contextlib
import json
import re
import shlex
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .chart import CHART, await_pods, create, get, render, start_kubernetes
from .common import ROOT, Json, require, run, wait

IMAGE = "registry.example/verdict:0.2.0"
NODES = "app.kubernetes.io/name=verdict"


def read_block(page: str, heading: str, language: str) -> str:
    """Returns the first block of code below a heading."""
    text = (ROOT / "docs/internals/deploy" / page).read_text().partition(f"# {heading}\n")[2]
    return str(re.findall(f"```{language}\n(.*?)```", text, re.DOTALL)[0])


def follow(line: str) -> None:
    """Runs a printed command. No pod becomes ready here, so Helm does not wait."""
    chart = shlex.quote(str(CHART))
    run("sh", "-c", line.replace("scripts/deploy/chart", "CHART").replace("CHART", chart).replace(" --wait", ""))


def set_status(name: str, status: Json) -> None:
    run("kubectl", "patch", name, "--subresource=status", "--type=merge", "--patch", json.dumps({"status": status}))


def find_image(name: str) -> str:
    return str(get(name)["spec"]["template"]["spec"]["containers"][0]["image"])


def check_production_values() -> None:
    Path("production.yaml").write_text(read_block("kubernetes.md", "Values for production", "yaml"))
    text = run("helm", "template", "verdict", CHART, "--values=production.yaml", "--show-only=templates/settings.yaml")
    settings = tomllib.loads(text.partition("node.toml: |")[2])
    data, keys = settings["archive"], settings["backup"]["keys"]
    require(data["url"].split("/")[2] != keys["url"].split("/")[2], "the keys of backups have their own bucket")
    require(data["secret_key"] != keys["secret_key"], "that bucket has its own credentials")


def end_job(name: str, phase: str) -> None:
    def find_pods() -> Json:
        pods = get("pods", f"--selector=job-name={name}")["items"]
        return [pod for pod in pods if pod["status"]["phase"] == "Pending"]

    (pod,) = wait(f"the pod of {name} is admitted", find_pods)
    require(pod["spec"]["containers"][0]["image"] == IMAGE, f"{name} has the new image")
    set_status(f"pod/{pod['metadata']['name']}", {"phase": phase})


def check_upgrade() -> None:
    # An operator may give the image by --set. The restore below must keep it.
    line = read_block("upgrading.md", "Kubernetes", "sh").strip() + " --set image.tag=0.2.0"
    line = line.replace("--timeout 1h", "--timeout 3m")
    with ThreadPoolExecutor() as pool:
        helm = pool.submit(follow, line)
        end_job("verdict-prepare", "Failed")
        require(helm.exception(), "a failed check fails the upgrade")
        require(find_image("statefulset/verdict") != IMAGE, "a failed check replaces no pod")

        helm = pool.submit(follow, line)
        end_job("verdict-prepare", "Succeeded")
        end_job("verdict-finish", "Succeeded")
        helm.result()
    require(find_image("statefulset/verdict") == IMAGE, "the pods get the new image")

    follow(line)
    require(not run("helm", "get", "hooks", "verdict").strip(), "an upgrade with the same image runs no Job")


def check_disaster() -> None:
    for line in read_block("disaster.md", "Kubernetes", "sh").splitlines():
        if line.startswith("kubectl wait"):
            await_pods("job-name=verdict-recovery", 1)
            require(find_image("job/verdict-recovery") == IMAGE, "the Job has the image of the nodes")
            (pod,) = get("pods")["items"]
            set_status(f"pod/{pod['metadata']['name']}", {"phase": "Succeeded"})
        follow(line)
    await_pods(NODES, 3)
    require(find_image("statefulset/verdict") == IMAGE, "the nodes keep their image")
    follow("helm rollback verdict")
    require(get("statefulset/verdict")["spec"]["replicas"] == 3, "a rollback stops no node")
    require(not get("jobs")["items"], "a rollback repeats no recovery")
    job = render({"recovery": {"command": "recover"}})["Job/verdict-recovery"]
    require("rollback" not in job["metadata"]["annotations"]["helm.sh/hook"], "also not that of an upgrade")


def check_growth() -> None:
    for claim in get("pvc")["items"]:
        set_status(f"pvc/{claim['metadata']['name']}", {"phase": "Bound"})
    *steps, restart = read_block("kubernetes.md", "Growing the volumes", "sh").splitlines()
    before = {pod["metadata"]["uid"] for pod in get("pods", f"--selector={NODES}")["items"]}
    for line in steps:
        follow(line)
    after = {pod["metadata"]["uid"] for pod in get("pods", f"--selector={NODES}")["items"]}
    require(before == after, "the pods outlast their StatefulSet")
    follow(restart)
    claims = get("pvc")["items"] + get("statefulset/verdict")["spec"]["volumeClaimTemplates"]
    sizes = [claim["spec"]["resources"]["requests"]["storage"] for claim in claims]
    require(sizes == ["200Gi"] * 4, f"all claims and their template have grown: {sizes}")


def check() -> str:
    check_production_values()
    with contextlib.ExitStack() as stack:
        start_kubernetes(stack)
        metadata = {"name": "growing", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        head = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": metadata}
        create({**head, "provisioner": "none.example/none", "allowVolumeExpansion": True})
        for line in read_block("kubernetes.md", "Kubernetes", "sh").splitlines():
            if line.startswith(("echo", "helm")):
                follow(line)
        await_pods(NODES, 3)
        check_upgrade()
        check_disaster()
        check_growth()
    return "installed, upgraded, restored, rolled back and grew the volumes by the printed commands"
