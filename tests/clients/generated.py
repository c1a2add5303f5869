"""The programs of docs/internals/clients/go-java.md, on generated clients, against a node and broken proxies.

Usage: generated.py PATH-OF-VERDICT BASE_PORT FOLDER JAVA_CLASS_PATH (it starts and stops a node of its own)
"""

import json
import os
import re
import shlex
import socket
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

PAGE = (Path(__file__).resolve().parents[2] / "docs/internals/clients/go-java.md").read_text()
# These short runs are over before the second compiler of the JVM pays off.
QUICK_JVM = "-XX:TieredStopAtLevel=1"
# The deadline of runs that must get a decision, in seconds.
AMPLE_S = 60

Reply = tuple[int, dict[str, str], bytes]
Program = Callable[[int], list[str]]


@dataclass(frozen=True)
class Node:
    url: str
    key: str

    def send(self, path: str, body: bytes | None, authorization: str) -> Reply:
        headers = {"Authorization": authorization, "Content-Type": "application/json"}
        try:
            response = urllib.request.urlopen(urllib.request.Request(self.url + path, body, headers), timeout=AMPLE_S)
        except urllib.error.HTTPError as refusal:
            response = refusal
        with response:
            kept = {name: response.headers[name] for name in ("Content-Type", "X-Verdict-Revision")}
            return response.status, kept, response.read()

    def call(self, path: str, body: object = None) -> Any:
        status, _, content = self.send(path, None if body is None else json.dumps(body).encode(), f"Bearer {self.key}")
        assert status == 200, content
        return json.loads(content)


class Proxy(ThreadingHTTPServer):
    """Sends its `faults` first. Then it passes requests on, and responds like a later release of the node."""

    def __init__(self, node: Node, faults: list[Reply]) -> None:
        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"] or 0)) or None
                if faults:
                    status, headers, content = faults.pop(0)
                else:
                    status, headers, content = node.send(self.path, body, self.headers["Authorization"])
                    content = json.dumps(json.loads(content, object_hook=of_later_release)).encode()
                self.send_response(status)
                for name, value in {**headers, "Content-Length": str(len(content))}.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(content)

            do_GET = do_POST

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()


def of_later_release(fields: dict[str, Any]) -> dict[str, Any]:
    new_value = {"abstained": ["later"]} if "abstained" in fields else {}
    return {**fields, **new_value, "later": "a new field"}


def block(language: str) -> str:
    [code] = re.findall(rf"^```{language}\n(.*?)^```", PAGE, re.M | re.S)
    return str(code)


def run_line(folder: Path, start: str) -> None:
    """Runs the page's command that begins with these words."""
    [line] = [line for line in PAGE.splitlines() if line.startswith(start)]
    variables = {**os.environ, "JAVA_OPTS": QUICK_JVM}
    done = subprocess.run(shlex.split(line), cwd=folder, env=variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{line}\n{done.stdout[-4000:]}\n{done.stderr[-4000:]}"


def build_go(folder: Path) -> Program:
    run_line(folder, "openapi-generator-cli generate -i verdict.json -g go ")
    (folder / "main.go").write_text(block("go"))
    run_line(folder, "go mod init")
    run_line(folder, "go build")
    return lambda deadline_s: [str(folder / "shop"), f"-deadline={deadline_s}s"]


def build_java(folder: Path, libraries: str) -> Program:
    run_line(folder, "openapi-generator-cli generate -i verdict.json -g java ")
    sources, classes = folder / "java/src/main/java", folder / "classes"
    (sources / "Shop.java").write_text(block("java"))
    files = [str(path) for path in sources.rglob("*.java")]
    subprocess.check_call(["javac", f"-J{QUICK_JVM}", "-proc:none", "-cp", libraries, "-d", str(classes), *files])
    return lambda deadline_s: ["java", QUICK_JVM, f"-Ddeadline={deadline_s}", "-cp", f"{classes}:{libraries}", "Shop"]


def resolve_case(node: Node) -> Any:
    def put(kind: str, **body: object) -> dict[str, object]:
        return {"kind": kind, "name": "desk", "op": "put", "body": {kind: "desk", **body}}

    rule = {"id": "all", "when": "amount > 0", "then": {"outcome": "review"}}
    flow = put("flow", fields={"amount": {"type": "int"}}, rules=["desk"], review={"queue": "desk"})
    changes = [put("queue"), flow, put("rule_set", flow="desk", rules=[rule])]
    node.call("/v1/changes", {"request_id": "desk", "why": "a case to resolve", "changes": changes})
    node.call("/v1/decisions/desk", {"input": {"amount": 1}})
    until = time.monotonic() + AMPLE_S
    while not (case := node.call("/v1/cases:next", {"queue": "desk", "request_id": os.urandom(8).hex()})["case"]):
        assert time.monotonic() < until, "no case has opened"
        time.sleep(0.1)
    return node.call(f"/v1/cases/{case['id']}:resolve", {"reason": "fraud", "lease": case["lease"]["id"]})


def check(language: str, program: Program, node: Node, case: Any) -> None:
    def run(urls: str, *words: str, key: str = node.key, deadline_s: int = AMPLE_S) -> tuple[str, str]:
        variables = {**os.environ, "VERDICT_URL": urls, "VERDICT_API_KEY": key}
        command = [*program(deadline_s), *words]
        done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=2 * AMPLE_S, check=False)
        return done.stdout, done.stderr

    order = f"order-{language}"
    # This card is blocked, with evidence among the reasons.
    stolen = {"input": {"amount": 1, "currency": "EUR", "card_id": "TOK_STOLEN_0001"}, "request_id": "another"}
    others = node.send("/v1/decisions/payment", json.dumps(stolen).encode(), f"Bearer {node.key}")
    assert json.loads(others[2])["outcome"] == "block"
    faults = [(404, {"Content-Type": "text/plain"}, b"404 page not found"), (200, {}, b""), others]
    with Proxy(node, faults) as proxy, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        urls = f"{proxy.url},http://127.0.0.1:{closed.getsockname()[1]}"
        outcome, log = run(urls, "pay", order)
        found = re.search(r"decision (\w{26})", log)
        assert found and not faults, log
        stored = node.call(f"/v1/decisions/{found[1]}")["decision"]
        assert (stored["request_id"], stored["outcome"]) == (order, outcome.strip()), outcome

        faults.append((200, {"Content-Type": "application/json"}, b'{"status":"ok"}'))
        printed = run(urls, "chargeback", order)
        assert printed[0] == "recorded\n", printed
        assert node.call(f"/v1/decisions/{found[1]}")["observed"][0]["metric"] == "chargeback"
        printed = run(urls, "chargeback", "unknown")
        assert printed[0].startswith("refused VD"), printed

        printed = run(urls, "resolutions")
        assert printed[0].startswith(f"{case['sequence']} [{case['decisions'][0]}] positive\ncursor "), printed

        printed = run(urls, "pay", order, key="vk_unknown")
        assert printed[0] == "" and "401" in printed[1], printed
        proxy.shutdown()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        printed = run(f"http://127.0.0.1:{silent.getsockname()[1]}", "pay", order, deadline_s=1)
        assert printed[0] == "review\n" and "no node responded in time" in printed[1], printed
    print(f"{language}: the generated client decides, fails over, reports an outcome and reads a resolution")


def main() -> None:
    verdict, port, place, libraries = sys.argv[1:]
    folder = Path(place).resolve()
    folder.mkdir()

    def run(*words: str) -> bytes:
        return subprocess.check_output([verdict, *words], cwd=folder)

    (folder / "verdict.json").write_bytes(run("openapi", "--for", "applications"))
    with ThreadPoolExecutor() as pool:
        builds = {"Go": pool.submit(build_go, folder), "Java": pool.submit(build_java, folder, libraries)}
    cluster = json.loads(run("--json", "cluster", "up", "1", "--base-port", port))
    try:
        node = Node(cluster["nodes"][0]["http"], cluster["api_key"])
        case = resolve_case(node)
        assert case["sequence"] >= 2**31
        for language, build in builds.items():
            check(language, build.result(), node, case)
    finally:
        run("cluster", "down")


if __name__ == "__main__":
    main()
