"""The Compose file's services as processes, as far as their programs are at hand: Grafana does not run."""

import json
import shutil
import urllib.parse
from pathlib import Path

from .client import Client, await_cluster
from .common import DEPLOY, ROOT, Json, require, run, wait
from .hosts import Host, make_volume


def read_service(project: Json, name: str, program: list[str]) -> Host:
    service = project["services"][name]
    host = Host(name, program + (service.get("command") or []), {}, {})
    for volume in service["volumes"]:
        folder = Path("compose", volume["source"])
        mounts = host.read_only if volume.get("read_only") else host.writable
        mounts[volume["target"]] = folder if folder.exists() else make_volume(folder)
    for config in service.get("configs", []):
        # The image's user may have no way into the checkout.
        copy = shutil.copyfile(
            project["configs"][config["source"]]["file"], Path("compose", config["source"] + ".file")
        )
        host.read_only[config["target"]] = copy
    return host


def make_secrets(project: Json) -> dict[Path, str]:
    """Runs the service `secrets` with this machine's shell, and returns its files."""
    service = read_service(project, "secrets", [])
    mounts = [part for target, source in service.writable.items() for part in ("--bind", str(source), target)]
    system = [part for folder in ("/usr", "/bin", "/lib", "/lib64") for part in ("--ro-bind-try", folder, folder)]
    run("bwrap", *system, "--dev", "/dev", *mounts, *(part.replace("$$", "$") for part in service.command))
    return {path: path.read_text() for folder in service.writable.values() for path in folder.iterdir()}


def read_image_command() -> list[str]:
    lines = dict(line.partition(" ")[::2] for line in (DEPLOY / "Containerfile").read_text().splitlines())
    return [*json.loads(lines["ENTRYPOINT"]), *json.loads(lines["CMD"])]


def check() -> str:
    project = json.loads(run("docker-compose", "--file", DEPLOY / "compose/compose.yaml", "config", "--format=json"))
    build = project["services"]["node-1"]["build"]
    require(Path(build["context"]) == ROOT and (ROOT / build["dockerfile"]).is_file(), "the image can be built")
    require(make_secrets(project) == make_secrets(project), "a second start keeps the secrets")
    grafana = read_service(project, "grafana", [])
    password = Path(project["services"]["grafana"]["environment"]["GF_SECURITY_ADMIN_PASSWORD__FILE"])
    require((grafana.read_only[str(password.parent)] / password.name).read_text(), "Grafana has a password")

    nodes = [read_service(project, f"node-{number}", read_image_command()) for number in (1, 2, 3)]
    for node in nodes:
        node.key = Path("compose/node-secrets/api-key").read_text()
        node.start()
    prometheus = read_service(project, "prometheus", ["/bin/prometheus"])
    shutil.copy(shutil.which("prometheus") or "", Path("compose/program"))
    prometheus.read_only["/bin/prometheus"] = Path("compose/program")
    prometheus.start()
    await_cluster(nodes)
    Client(nodes).decide()
    wait("the health check passes", lambda: nodes[0].execute(*project["services"]["node-1"]["healthcheck"]["test"][1:]))
    query = "/api/v1/query?query=" + urllib.parse.quote('verdict_raft_leader_known{job="verdict"} == 1')
    wait("Prometheus scrapes three nodes", lambda: len(prometheus.get(query, 9090)["data"]["result"]) == 3)
    wait("Prometheus has the alert rules", lambda: prometheus.get("/api/v1/rules", 9090)["data"]["groups"])
    wait("the metrics need a key", lambda: nodes[0].request("/metrics", key="")[0] == 401)
    for host in (*nodes, prometheus):
        host.kill()
    return "three nodes formed a cluster and decided, and Prometheus scraped them"
