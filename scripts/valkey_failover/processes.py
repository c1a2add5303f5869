"""Nodes, servers and Sentinels on loopback, each with its files in the current folder."""

import hashlib
import json
import select
import socket
import socketserver
import subprocess
import threading
import urllib.request
import uuid
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from deploy_checks.common import Json, require, run, wait

KEY = "the-key-of-this-check"


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


class Process:
    """A program that can be killed and started again. It ends with `stack`."""

    def __init__(self, stack: ExitStack) -> None:
        self.port = free_port()
        self.folder = Path(str(self.port)).resolve()
        self.folder.mkdir()
        self.child: subprocess.Popen[bytes] | None = None
        stack.callback(self.kill)

    def spawn(self, *command: str | Path) -> None:
        with (self.folder / "log").open("a") as log:
            self.child = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log)

    def signal(self, number: int) -> None:
        if self.child:
            self.child.send_signal(number)

    def stop(self) -> None:
        if self.child:
            self.child.terminate()
            self.child.wait(timeout=120)

    def kill(self) -> None:
        if self.child:
            self.child.kill()
            self.child.wait()


class Server(Process):
    """A server or a Sentinel. `{port}` in a line of its configuration is its port."""

    def __init__(self, stack: ExitStack, *lines: str, login: Sequence[str] = ()) -> None:
        super().__init__(stack)
        self.url = f"redis://127.0.0.1:{self.port}"
        self.login = login
        self.lines = ["bind 127.0.0.1", "port {port}", 'save ""', "repl-diskless-sync-delay 0", *lines]
        self.start()

    def start(self) -> None:
        (self.folder / "conf").write_text("\n".join(self.lines).format(port=self.port))
        is_sentinel = any(line.startswith("sentinel ") for line in self.lines)
        self.spawn("valkey-sentinel" if is_sentinel else "valkey-server", "conf")
        wait("a server responds", lambda: "PONG" in self.ask("ping"))

    def ask(self, words: str) -> str:
        return run("valkey-cli", "-h", "127.0.0.1", "-p", str(self.port), *self.login, *words.split())

    def wait_for(self, words: str, part: str) -> None:
        wait(f"{words} has {part}", lambda: part in self.ask(words))


def start_proxy(stack: ExitStack, target: Callable[[], Server], change: Callable[[bytes], bytes] = bytes) -> str:
    """Returns the address of a proxy. Each connection stays with the server that `target` gave at its start."""

    class Forwarding(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(OSError), socket.create_connection(("127.0.0.1", target().port)) as upstream:
                other = {upstream: self.request, self.request: upstream}
                while True:
                    source = select.select(list(other), [], [])[0][0]
                    if not (data := source.recv(1 << 20)):
                        return
                    other[source].sendall(change(data))

    proxy = stack.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forwarding))
    threading.Thread(target=proxy.serve_forever).start()
    stack.callback(proxy.shutdown)
    return f"redis://127.0.0.1:{proxy.server_address[1]}"


class Node(Process):
    def __init__(self, stack: ExitStack, program: Path, urls: list[str], more: dict[str, Json] | None = None) -> None:
        super().__init__(stack)
        self.program = program
        # The fields that each payment has beside its card.
        self.fields: dict[str, str] = {}
        self.settings: dict[str, Json] = {
            "node.data_dir": "data",
            "http.address": f"127.0.0.1:{self.port}",
            "cluster.peer_address": f"127.0.0.1:{free_port()}",
            "windows.valkey": urls,
            "windows.valkey_timeout_ms": 900,
        } | (more or {})
        self.start()

    def start(self) -> None:
        """Kills the node if it runs."""
        self.kill()
        lines = [f"{name} = {json.dumps(value)}" for name, value in self.settings.items()]
        digest = hashlib.sha256(KEY.encode()).hexdigest()
        lines.append(f'keys = [{{ name = "check", role = "operator", sha256 = "{digest}" }}]')
        (self.folder / "node.toml").write_text("\n".join(lines))

        self.spawn(self.program, "node", "--config", "node.toml")
        wait("the node is ready", lambda: self.fetch("/readyz") is not None)

    def fetch(self, path: str, body: Json = None, method: str | None = None) -> str:
        headers = {"X-API-Key": KEY, "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}{path}", data, headers, method=method)
        with urllib.request.urlopen(request, timeout=60) as response:
            return str(response.read().decode())

    def call(self, path: str, body: Json = None) -> Json:
        return json.loads(self.fetch(path, body))

    def metric(self, name: str) -> float:
        return sum(float(line.split()[-1]) for line in self.fetch("/metrics").splitlines() if line.startswith(name))

    def warnings(self) -> str:
        return str(self.call("/v1/status")["runtime"]["warnings"])

    def put_flow(self, name: str, over: str) -> None:
        self.change_flow(name, over)
        self.expect(name, "new", 0)

    def change_flow(self, name: str, over: str) -> None:
        count = {"of": "count", "over": over, "key": "card"}
        flow = {
            "flow": name,
            "unit": "card",
            "fields": {"card": {"type": "string"}, "shop": {"type": "string"}},
            "windows": {"payments": count, "previous_shop": count | {"of": "last", "value": "shop"}},
            "rules": [name],
            "window_store": "valkey",
            "on_failure": {"windows": "review"},
        }
        rule = {"id": "many", "when": "windows.payments >= 1000", "then": {"outcome": "decline"}}
        bodies = {"flow": flow, "rule_set": {"rule_set": name, "flow": name, "rules": [rule]}}
        changes = [{"kind": kind, "name": name, "op": "put", "body": body} for kind, body in bodies.items()]
        change = {"request_id": str(uuid.uuid4()), "why": "a check", "changes": changes}

        wait("the flow is applied", lambda: self.call("/v1/changes", change))

    def pay(self, flow: str, cards: list[str], test: bool = False) -> list[Json]:
        items = [{"input": {"card": card} | self.fields, "test": test} for card in cards]
        response = self.call(f"/v1/decisions/{flow}:batch", {"items": items})
        return list(response["items"])

    def visit(self, flow: str, shop: str, as_of: str) -> Json:
        """Pays at a shop, always with the same card. Returns the previous shop, or None with a mark."""
        decision = self.call(f"/v1/decisions/{flow}", {"input": {"card": "visitor", "shop": shop}, "as_of": as_of})
        windows = self.call(f"/v1/decisions/{decision['decision_id']}")["windows"]
        return None if decision["degraded"] else windows[-1].get("value")

    def peek(self, flow: str, card: str) -> tuple[Json, list[str]]:
        """Returns a card's count and the marks, without a payment."""
        [decision] = self.pay(flow, [card], test=True)
        windows = self.call(f"/v1/decisions/{decision['decision_id']}")["windows"]
        return next((window.get("value") for window in windows), None), decision["degraded"]

    def expect(self, flow: str, card: str, count: int) -> None:
        """Waits until the marks end. The first count without one must be right."""
        [found] = wait(f"{card} has no mark", lambda: [value for value, marks in [self.peek(flow, card)] if not marks])
        require(found == count, f"{card} has {found} payments in {flow} without a mark, not {count}")
