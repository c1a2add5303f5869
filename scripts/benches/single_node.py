"""One node with its own settings on the loopback, for a check. Its files are in the current folder."""

import contextlib
import hashlib
import json
import os
import secrets
import socket
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

TIMEOUT_S = 120
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def wait(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if is_done():
                return
        time.sleep(0.1)
    raise AssertionError(f"waited in vain until {what}:\n{Path('node.log').read_text()[-2_000:]}")


class Node:
    def __init__(self, program: str, port: int) -> None:
        self.program = program
        self.url = f"http://127.0.0.1:{port}"
        self.key = secrets.token_hex(16)

    def fetch(self, path: str, body: object = None, method: str | None = None) -> str:
        data = None if body is None else json.dumps(body).encode()
        headers = {"X-API-Key": self.key, "Content-Type": "application/json"}
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        try:
            with OPENER.open(request, timeout=TIMEOUT_S) as response:
                return str(response.read().decode())
        except urllib.error.HTTPError as error:
            raise OSError(f"{path}: {error.read().decode()}") from None

    def call(self, path: str, body: object = None) -> Any:
        return json.loads(self.fetch(path, body))

    def run(self, words: str) -> Any:
        variables = os.environ | {"VERDICT_URL": self.url, "VERDICT_API_KEY": self.key}
        done = subprocess.run([self.program, "--json", *words.split()], env=variables, capture_output=True, text=True)
        assert done.returncode == 0, done
        return json.loads(done.stdout)


@contextlib.contextmanager
def start_node(program: str, settings: str) -> Iterator[Node]:
    with socket.create_server(("127.0.0.1", 0)) as http, socket.create_server(("127.0.0.1", 0)) as peers:
        port = http.getsockname()[1]
        peer_port = peers.getsockname()[1]

    node = Node(program, port)
    Path("node.toml").write_text(f"""
        node.data_dir = "state"
        http.address = "127.0.0.1:{port}"
        cluster.peer_address = "127.0.0.1:{peer_port}"
        admin.address = "off"
        keys = [{{ name = "check", role = "operator", sha256 = "{hashlib.sha256(node.key.encode()).hexdigest()}" }}]
        {settings}
    """)

    command = [program, "node", "--config", "node.toml"]
    with open("node.log", "w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            wait("the node is ready", lambda: node.call("/readyz"))
            yield node
        finally:
            process.kill()
