"""Local clusters for benchmarks that compare the processor time of two nodes in one run."""

import contextlib
import json
import os
import statistics
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any


@dataclass(frozen=True)
class Node:
    pid: int
    port: int
    key: str
    # The folder with the job's `bodies`.
    folder: Path

    def processor_seconds(self) -> float:
        # The id that clock_getcpuclockid gives on Linux. The ticks of /proc are too coarse for an idle node.
        return time.clock_gettime(~self.pid << 3 | 2)

    def move_to_second_core(self) -> None:
        for thread in Path(f"/proc/{self.pid}/task").iterdir():
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), {1})

    def get(self, path: str) -> Any:
        return self.call(path, None)

    def post(self, path: str, body: object) -> Any:
        return self.call(path, json.dumps(body).encode())

    def call(self, path: str, body: bytes | None) -> Any:
        headers = {"X-API-Key": self.key, "Content-Type": "application/json"}
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}{path}", body, headers)
        with urllib.request.urlopen(request, timeout=120) as response:
            return json.load(response)


@contextlib.contextmanager
def local_cluster(program: Path, folder: Path, count: int, base_port: int) -> Iterator[list[Node]]:
    """Runs members with the catalogue `job` on the first core."""
    with tempfile.TemporaryDirectory(dir=folder) as state:

        def run(words: str) -> bytes:
            return subprocess.check_output(["taskset", "-c", "0", program, "--json", *words.split()], cwd=state)

        try:
            nodes = json.loads(run(f"cluster up {count} --empty --base-port {base_port}"))["nodes"]
            run("apply ../job --why benchmark")
            key = Path(state, "verdict-cluster/api-key").read_text().strip()
            yield [Node(node["pid"], base_port + 10 * number, key, folder) for number, node in enumerate(nodes, 1)]
        finally:
            run("cluster down")


def compare(base_name: str, base: list[float], name: str, measured: list[float]) -> dict[str, float]:
    """Returns the medians of the rounds. A ratio compares two turns of the same round."""
    ratios = [value / base_value for base_value, value in zip(base, measured, strict=True)]
    return {
        base_name: round(statistics.median(base)),
        name: round(statistics.median(measured)),
        "ratio": round(statistics.median(ratios), 2),
        "lowest": round(min(ratios), 2),
        "highest": round(max(ratios), 2),
    }
