"""A cluster on loopback whose nodes can change their program. Its files are in the current folder."""

import hashlib
import http.client
import json
import threading
import uuid
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from deploy_checks.common import Crash, Json, require, run, wait
from valkey_failover.processes import KEY, Process, free_port

SECRET = "the-secret-of-a-cluster-that-only-a-check-uses"
REQUEST_TIMEOUT_S = 60
# This secret also wraps the keys of backups.
OPERATOR_SETTINGS = {"admin.first_key": SECRET, "admin.first_key_file": "operator.key"}
FOUNDER_SETTINGS = ("cluster.peers", "cluster.expect", "cluster.secret")


@dataclass(frozen=True)
class Response:
    status: int
    body: Json


class Node(Process):
    def __init__(self, stack: ExitStack, name: str, program: Path, settings: dict[str, Json]) -> None:
        super().__init__(stack)
        self.name = name
        self.program = program
        self.peer_address = f"127.0.0.1:{free_port()}"
        self.admin_address = f"127.0.0.1:{free_port()}"
        self.config = self.folder / "node.toml"
        self.settings: dict[str, Json] = settings | {
            "node.name": name,
            "node.data_dir": str(self.folder / "data"),
            "http.address": f"127.0.0.1:{self.port}",
            "cluster.peer_address": self.peer_address,
            "admin.address": self.admin_address,
        }

        # Like a load balancer, the traffic goes to a node from its readiness until its stop.
        self.is_serving = False
        self.request_lock = threading.Lock()

    def write_settings(self) -> None:
        lines = [f"{name} = {json.dumps(value)}" for name, value in self.settings.items()]
        digest = hashlib.sha256(KEY.encode()).hexdigest()
        lines.append(f'keys = [{{ name = "check", role = "operator", sha256 = "{digest}" }}]')
        self.config.write_text("\n".join(lines))

    def launch(self) -> None:
        self.write_settings()
        self.spawn(self.program, "node", "--config", self.config)

    def is_ready(self) -> bool:
        try:
            return self.send("GET", "/readyz").status == 200
        except OSError:
            return False

    def wait_ready(self) -> None:
        wait(f"{self.name} is ready", lambda: self.get("/readyz") is not None)
        self.is_serving = True

    def start(self) -> None:
        self.launch()
        self.wait_ready()

    def stop(self) -> None:
        with self.request_lock:
            self.is_serving = False

        super().stop()
        require(self.child and self.child.returncode == 0, f"{self.name} stops with the exit status 0")

    def read_log(self) -> str:
        return (self.folder / "log").read_text()

    def send(self, method: str, path: str, body: Json = None) -> Response:
        if self.child and self.child.poll() is not None:
            raise Crash(f"{self.name} has ended with the exit status {self.child.returncode}")

        headers = {"X-API-Key": KEY, "Content-Type": "application/json"}
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=REQUEST_TIMEOUT_S)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        except http.client.HTTPException as error:
            raise OSError(f"{self.name}{path}: {error!r}") from error
        finally:
            connection.close()

        is_json = "json" in response.getheader("Content-Type", "")
        return Response(response.status, json.loads(text) if is_json else text)

    def expect(self, status: int, method: str, path: str, body: Json = None) -> Json:
        response = self.send(method, path, body)
        require(response.status == status, f"{self.name}: {method} {path} gives {response}, not {status}")
        return response.body

    def get(self, path: str) -> Json:
        return self.expect(200, "GET", path)

    def post(self, path: str, body: Json) -> Json:
        return self.expect(200, "POST", path, body)

    def change(self, *objects: tuple[str, str, Json]) -> int:
        """Writes objects by kind, name and value, with retries. Returns the revision."""
        changes = [{"kind": kind, "name": name, "op": "put", "body": body} for kind, name, body in objects]
        request = {"request_id": str(uuid.uuid4()), "why": "a check", "changes": changes}
        return int(wait(f"{self.name} accepts a change", lambda: self.post("/v1/changes", request))["revision"])

    def admin(self, *words: str) -> str:
        """Runs an operator's command on the admin port, with the node's own program."""
        return run(self.program, "admin", "--key", self.folder / "operator.key", "--node", self.admin_address, *words)


@dataclass(frozen=True)
class Shape:
    voters: int
    learners: int = 0


class Cluster:
    def __init__(self, stack: ExitStack, program: Path, shape: Shape, settings: dict[str, Json]) -> None:
        self.stack = stack
        self.settings = settings | {"archive.url": str(Path("store").resolve())}
        self.voters = [self.configure(f"voter-{number}", program) for number in range(1, shape.voters + 1)]
        self.learners = [self.configure(f"learner-{number}", program) for number in range(1, shape.learners + 1)]
        self.nodes = self.voters + self.learners

        # An even number of nodes cannot found a cluster, so the last one joins.
        founders = self.voters if shape.voters % 2 else self.voters[:-1]
        peers = [node.peer_address for node in founders]
        for node in self.voters:
            node.settings |= {"cluster.peers": peers, "cluster.expect": len(peers), "cluster.secret": SECRET}

        for node in founders:
            node.launch()
        for node in founders:
            node.wait_ready()

        for node in self.nodes[len(founders) :]:
            token = self.voters[0].post("/v1/admin/tokens", {"voter": node in self.voters})["token"]
            node.settings = {name: value for name, value in node.settings.items() if name not in FOUNDER_SETTINGS}
            node.settings["cluster.join"] = token
            node.start()

        wait("all members have their roles", lambda: all(map(self.sees_all_roles, self.nodes)))

    def configure(self, name: str, program: Path) -> Node:
        return Node(self.stack, name, program, self.settings | OPERATOR_SETTINGS)

    def sees_all_roles(self, node: Node) -> bool:
        roles = [peer["member"]["voter"] for peer in node.get("/v1/admin/members")["peers"]]
        return roles.count(True) == len(self.voters) and roles.count(False) == len(self.learners)

    def find_leader(self) -> Node:
        def look() -> Node | None:
            serving = (node for node in self.voters if node.is_serving)
            return next((node for node in serving if node.get("/v1/admin/members")["role"] == "leader"), None)

        return wait("a node leads", look)

    def wait_served(self, revision: int) -> None:
        serving = [node for node in self.nodes if node.is_serving]
        wait(
            f"every running node serves revision {revision}",
            lambda: all(node.get("/v1/status")["revision"] >= revision for node in serving),
        )
