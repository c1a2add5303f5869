"""Real nodes with one stepped clock, reached only by public routes and commands."""

import http.client
import json
import os
import random
import secrets
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode

from .common import WAIT_SECONDS_MAX, Json, Mismatch, eventually, expect, from_text

# A node closes an idle connection, as while a job trains.
IDLE_SECONDS_MAX = 5
COMMAND_SECONDS_MAX = 5 * WAIT_SECONDS_MAX

SETTINGS = """\
node.data_dir = "data"
http.address = "127.0.0.1:{port}"
cluster.peers = {peers}
cluster.expect = {members}
cluster.secret = "{secret}"
admin.first_key = "{operator_secret}"
admin.first_key_file = "data/operator.key"
archive.url = {store}
keys = [{{ name = "firm", role = "operator", key = "{key}" }}]
"""


class Clock:
    """The time of all nodes and commands. It runs like real time, and steps only forward."""

    def __init__(self, file: Path) -> None:
        self.file = file
        self.stepped_seconds = 0
        file.touch()

    def now(self) -> int:
        return time.time_ns() // 1_000_000 + self.stepped_seconds * 1_000

    def step_to(self, at: int) -> None:
        missing = at - self.now()
        if missing > 0:
            self.stepped_seconds += missing // 1_000 + 1
            os.truncate(self.file, self.stepped_seconds)


def reserve_ports() -> socket.socket:
    """Listens on the first of a hundred ports, which reserves them as in tests/harness."""
    for first in random.sample(range(10_000, 32_000, 100), 100):
        try:
            return socket.create_server(("127.0.0.1", first))
        except OSError:
            continue
    raise Mismatch("no block of ports between 10000 and 31999 is free")


def require_status(result: subprocess.CompletedProcess[str], status: int) -> None:
    if result.returncode != status:
        command = " ".join(map(str, result.args[1:]))
        raise Mismatch(f"`verdict {command}` exits with {result.returncode}: {result.stdout}{result.stderr}")


class Node:
    def __init__(self, cluster: "Cluster", name: str, port: int) -> None:
        self.cluster = cluster
        self.name = name
        self.port = port
        self.peer_address = f"127.0.0.1:{port + 1}"
        self.folder = cluster.folder / name
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_SECONDS_MAX)
        self.requested_at = 0.0
        self.process: subprocess.Popen[bytes] | None = None
        self.earlier_processor_seconds = 0.0
        # The counters of this process at the last look.
        self.duty_seconds: dict[str, float] = {}
        # The real time up to which this node has the window counts of the others.
        self.current_at = 0.0

    def configure(self, peers: list["Node"], store: Path, more_settings: str = "") -> None:
        settings = SETTINGS.format(
            port=self.port,
            peers=json.dumps([peer.peer_address for peer in peers]),
            members=len(peers),
            secret=self.cluster.secret,
            operator_secret=self.cluster.operator_secret,
            store=json.dumps(str(store), ensure_ascii=False),
            key=self.cluster.key,
        )

        self.folder.mkdir()
        (self.folder / "node.toml").write_text(settings + more_settings)

    def start(self, **variables: str) -> None:
        self.current_at = 0.0
        self.duty_seconds = {}
        with (self.folder / "node.log").open("ab") as log:
            self.process = subprocess.Popen(
                [self.cluster.program, "node", "--config", "node.toml"],
                cwd=self.folder,
                env=self.cluster.environment | variables,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                bufsize=0,
            )

    def wait_ready(self) -> None:
        eventually(lambda: self.get("/readyz"))

    def stop(self) -> None:
        assert self.process
        self.earlier_processor_seconds = self.processor_seconds()
        self.connection.close()

        self.process.terminate()
        expect(f"the exit status of {self.name}", self.process.wait(WAIT_SECONDS_MAX), 0)

    def kill(self) -> None:
        if self.process:
            self.connection.close()
            self.process.kill()
            self.process.wait()
            self.process = None

    def wake(self) -> None:
        assert self.process and self.process.stdin
        self.process.stdin.write(b"\n")

    def request(self, method: str, path: str, body: Json = None) -> Json:
        return json.loads(self.request_text(method, path, body) or "null")

    def request_text(self, method: str, path: str, body: Json = None) -> str:
        if self.process and self.process.poll() is not None:
            raise ChildProcessError(f"{self.name} has ended with the status {self.process.returncode}")

        if time.monotonic() - self.requested_at > IDLE_SECONDS_MAX:
            self.connection.close()
        self.requested_at = time.monotonic()

        headers = {"X-API-Key": self.cluster.key, "Content-Type": "application/json"}
        try:
            self.connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
            response = self.connection.getresponse()
            text = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            raise Mismatch(f"{method} {path} at {self.name}: {error}") from error

        if response.status >= 300:
            raise Mismatch(f"{method} {path} at {self.name}: {response.status} {text}")
        return text

    def get(self, path: str, **query: object) -> Json:
        return self.request("GET", f"{path}?{urlencode(query)}" if query else path)

    def post(self, path: str, body: Json) -> Json:
        return self.request("POST", path, body)

    def read_pages(self, path: str, field: str, **query: object) -> Iterator[Json]:
        while True:
            page = self.get(path, limit=1_000, **query)
            yield from page[field]

            if not page.get("next"):
                return
            query["cursor"] = page["next"]

    def attempt(self, *words: str | Path, seconds_max: int = COMMAND_SECONDS_MAX) -> subprocess.CompletedProcess[str]:
        """Runs a command in this node's folder, and against this node."""
        target = {"VERDICT_URL": f"http://127.0.0.1:{self.port}", "VERDICT_API_KEY": self.cluster.key}
        return subprocess.run(
            [self.cluster.program, *words],
            cwd=self.folder,
            env=self.cluster.environment | target,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=seconds_max,
        )

    def run(self, *words: str | Path, seconds_max: int = COMMAND_SECONDS_MAX) -> str:
        """Returns the standard output of a command that must succeed."""
        result = self.attempt(*words, seconds_max=seconds_max)
        require_status(result, 0)
        return result.stdout

    def transcript(self, status: int, *words: str | Path) -> str:
        """Returns both outputs of a command that must have this exit status."""
        result = self.attempt(*words)
        require_status(result, status)
        return result.stdout + result.stderr

    def admin(self, *words: str) -> str:
        return self.run("admin", f"--node=127.0.0.1:{self.port + 2}", "--key=data/operator.key", *words)

    def wait_for_duties(self, since: int) -> None:
        """Waits until each scheduled duty has succeeded in a run that began at `since` or later."""

        def check() -> None:
            branches = self.get("/v1/admin/actors")["children"]
            duties = next(branch["children"] for branch in branches if branch["name"] == "cluster")

            for actor in duties:
                duty = actor["duty"]
                is_current = duty["last_success_at"] and from_text(duty["last_success_at"]) >= since
                if duty["problem"] or (duty["scheduled"] and not is_current):
                    cause = duty["last_error"]["detail"] if duty["last_error"] else "it has no error"
                    raise Mismatch(f"the duty {actor['name']} of {self.name} does not catch up: {cause}")

        eventually(check)

    def processor_seconds(self) -> float:
        assert self.process
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        user_ticks, system_ticks = map(int, fields[11:13])
        return self.earlier_processor_seconds + (user_ticks + system_ticks) / os.sysconf("SC_CLK_TCK")

    def take_duty_seconds(self) -> dict[str, float]:
        """Returns the processor time of each duty since the last call, or since the start of the process."""
        before = self.duty_seconds
        self.duty_seconds = self.get("/v1/status")["runtime"]["duty_cpu_seconds"]

        return {duty: total - before.get(duty, 0) for duty, total in self.duty_seconds.items()}

    def memory_bytes(self) -> int:
        """Returns the resident memory without mapped files, such as the large test program."""
        assert self.process
        resident, shared = map(int, Path(f"/proc/{self.process.pid}/statm").read_text().split()[1:3])
        return (resident - shared) * os.sysconf("SC_PAGE_SIZE")


class Cluster:
    """The members, and spare machines for other clusters."""

    def __init__(self, program: Path, folder: Path, members: int = 3) -> None:
        self.program = program
        self.folder = folder
        self.store = folder / "store"
        self.clock = Clock(folder / "steps")
        self.key = secrets.token_hex(32)
        self.secret = secrets.token_hex(32)
        self.operator_secret = secrets.token_hex(32)

        # No variable of the caller may change a default.
        self.environment = {"HOME": str(folder), "UNDER_TEST_STEPS": str(self.clock.file)}
        # Only the programs of scripts/verify-bugs read this one.
        self.environment["DELIBERATE_BUG"] = os.environ.get("DELIBERATE_BUG", "")

        self.ports = reserve_ports()
        first_port = self.ports.getsockname()[1]
        self.nodes = [Node(self, f"node-{number}", first_port + 10 * number) for number in range(1, members + 1)]
        self.spares: list[Node] = []

    def add_spare(self, name: str) -> Node:
        last = [*self.nodes, *self.spares][-1]
        self.spares.append(Node(self, name, last.port + 10))
        return self.spares[-1]

    def start(self) -> None:
        for node in self.nodes:
            node.configure(self.nodes, self.store)
            node.start()

        for node in self.nodes:
            node.wait_ready()

    def crashes(self) -> list[str]:
        statuses = {node.name: node.process.poll() for node in self.nodes if node.process}
        return [f"{name} has the exit status {status}" for name, status in statuses.items() if status]

    def close(self) -> None:
        for node in [*self.nodes, *self.spares]:
            node.kill()

        self.ports.close()

    def catch_up(self, at: int) -> None:
        """Steps the clock, and waits for the duties of all nodes."""
        self.clock.step_to(at)

        for node in self.nodes:
            node.wake()
        for node in self.nodes:
            node.wait_for_duties(at)

    def wait_for_change(self) -> None:
        """Waits until all nodes serve the same revision."""

        def check() -> None:
            revisions = [node.get("/v1/status")["revision"] for node in self.nodes]
            expect("the oldest served revision", min(revisions), max(revisions))

        eventually(check)

    def processor_seconds(self) -> float:
        return sum(node.processor_seconds() for node in self.nodes)
