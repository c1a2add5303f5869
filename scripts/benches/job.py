"""The job of the benchmarks: a decision with 15 fields, 3 windows, 40 rules, 200 trees and a stored record."""

import http.client
import json
import random
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from deploy_checks.common import ROOT, wait

NUMBERS = [f"x{index}" for index in range(12)]
PORT = 7790
URL = f"http://127.0.0.1:{PORT}/v1/decisions/pay"
CONNECTIONS = 16
# wrk has no fixed rate. A connection that pauses between its requests comes near one.
SENDER = """
local requests, sent, pause_ms = {}, 0, tonumber(os.getenv("PAUSE_MS"))
function init()
  for line in io.lines("bodies") do requests[#requests + 1] = wrk.format("POST", nil, nil, line) end
end
function request()
  sent = sent + 1
  return requests[sent % #requests + 1]
end
if pause_ms > 0 then
  function delay() return math.floor(pause_ms * (0.5 + math.random()) + math.random()) end
end
function done(summary, latency)
  local errors = summary.errors
  print(string.format("result %d %d %d %d", summary.requests, summary.duration, latency:percentile(99),
    errors.status + errors.connect + errors.read + errors.write + errors.timeout))
end
"""


@dataclass(frozen=True)
class Load:
    """What wrk saw."""

    requests: int
    per_second: float
    p99_ms: float


def require_programs(*names: str) -> None:
    if absent := [name for name in names if shutil.which(name) is None]:
        sys.exit(f"error: install {', '.join(absent)}")


def conditions(count: int) -> list[str]:
    """Returns conditions on the numbers. Few of them hold for one request."""
    return [f"x{n % 12} > {1 + n / 20} && x{(n + 5) % 12} < 0.5" for n in range(count)]


def write_job(program: Path, folder: Path) -> None:
    """Writes the catalogue `job`, LightGBM's `model.txt`, and the requests for wrk."""
    import lightgbm  # type: ignore[import-not-found]
    import numpy  # type: ignore[import-not-found]

    draw = random.Random(1)
    # More rows than the cache of results holds.
    rows = [[round(draw.gauss(0, 1), 3) for _ in NUMBERS] for _ in range(100_000)]
    labels = [row[0] * row[1] + sum(row[2:]) / 3 + draw.gauss(0, 0.3) > 1.5 for row in rows[:5000]]
    data = lightgbm.Dataset(numpy.array(rows[:5000]), labels, feature_name=NUMBERS)
    options = {"objective": "binary", "verbose": -1, "num_threads": 1}
    lightgbm.train(options, data, 200).save_model(folder / "model.txt")
    convert = "model import model.txt --labels fine,fraud --out job/models/risk"
    subprocess.run([program, *convert.split()], cwd=folder, check=True, capture_output=True)

    fields = {name: {"type": "float"} for name in NUMBERS}
    fields |= {"card": {"type": "symbol"}, "account": {"type": "symbol"}, "amount": {"type": "decimal"}}
    model = {"model": "risk", "label": "fraud", "points_per_logit": 60, "reason": "MODEL"}
    flow = {"flow": "pay", "fields": fields, "rules": ["pay"], "models": {"risk": model}}
    write_object(folder / "job/flows/pay.yaml", flow)
    write_rules(folder / "job", conditions(37))
    write_bodies(folder, rows)


def write_object(path: Path, value: object) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(json.dumps(value, indent=1))


def write_rules(catalogue: Path, of_numbers: list[str]) -> None:
    of_windows = ['window_count("1h", card) > 500', 'window_count("24h", account) > 900']
    of_windows += ['window_sum("24h", card, amount) > 90000']
    rules = [
        {"id": f"rule_{n}", "when": when, "then": {"points": 10, "reason": f"R{n}"}}
        for n, when in enumerate(of_numbers + of_windows)
    ]
    write_object(catalogue / "rules/pay.yaml", {"rule_set": "pay", "flow": "pay", "rules": rules})


def write_bodies(folder: Path, rows: list[list[float]]) -> None:
    with (folder / "bodies").open("w") as file:
        for n, row in enumerate(rows):
            keys = {"card": f"c{n % 997}", "account": f"a{n % 701}", "amount": f"{n % 90}.50"}
            print(json.dumps({"input": dict(zip(NUMBERS, row, strict=True)) | keys}), file=file)


@contextmanager
def pinned(command: Sequence[str | Path], folder: Path) -> Iterator["subprocess.Popen[str]"]:
    """Runs a server on the first core."""
    with subprocess.Popen(["taskset", "-c", "0", *command], cwd=folder, stdout=subprocess.PIPE, text=True) as server:
        try:
            yield server
        finally:
            server.terminate()


@contextmanager
def node(command: Sequence[str | Path], folder: Path, *settings: str) -> Iterator[tuple[int, str]]:
    """Runs an empty node with the catalogue `job`. Yields its process id and its key."""
    with tempfile.TemporaryDirectory(dir=folder) as state:
        shutil.copytree(folder / "job", Path(state, "job"))
        with restarted_node(command, Path(state), *settings) as started:
            yield started


@contextmanager
def restarted_node(command: Sequence[str | Path], state: Path, *settings: str) -> Iterator[tuple[int, str]]:
    """Runs a node with what its folder has."""
    start = ["dev", "--json", "--dir", "node", "--catalogue", "job"]
    start += [f"--set={setting}" for setting in [f"http.address=127.0.0.1:{PORT}", *settings]]
    with pinned([*command, *start], state) as server:
        if server.stdout is None or not server.stdout.readline():
            sys.exit(f"error: {command[-1]} did not start")
        yield server.pid, (state / "node/api-key").read_text().strip()


@contextmanager
def python_server(module: str, folder: Path) -> Iterator[None]:
    """Runs the application of a module beside this one."""
    server = [sys.executable, "-m", "uvicorn", f"benches.{module}:app", f"--port={PORT}", "--log-level=error"]
    with pinned([*server, f"--app-dir={ROOT / 'scripts'}"], folder):
        wait_for_port()
        yield


def wait_for_port() -> None:
    wait("the server listens", lambda: socket.create_connection(("127.0.0.1", PORT))).close()


def send(folder: Path, key: str, seconds: int, rate: float = 0, url: str = URL, connections: int = CONNECTIONS) -> Load:
    """Sends the lines of `bodies` from the second core: about `rate` a second, or as many as possible."""
    (folder / "send.lua").write_text(SENDER)
    # The response and wrk's timer take about .8 ms of each turn.
    pause_ms = max(1000 * connections / rate - 0.8, 0.1) if rate else 0
    command = f"env PAUSE_MS={pause_ms} taskset -c 1 wrk -t1 -c{connections} -d{seconds} --timeout 30 -s send.lua"
    headers = ["-H", f"X-API-Key: {key}", "-H", "Content-Type: application/json"]
    report = subprocess.check_output([*command.split(), *headers, url], cwd=folder, text=True)
    found = re.search(r"result (\d+) (\d+) (\d+) 0$", report)
    if found is None:
        sys.exit(f"error: not every request succeeded:\n{report}")
    requests, duration_us, p99_us = map(int, found.groups())
    return Load(requests, requests / duration_us * 1e6, p99_us / 1000)


def send_each(key: str, bodies: list[str]) -> None:
    """Sends each request once, over kept connections."""

    def send_share(first: int) -> None:
        with closing(http.client.HTTPConnection("127.0.0.1", PORT, timeout=60)) as connection:
            for body in bodies[first::CONNECTIONS]:
                headers = {"X-API-Key": key, "Content-Type": "application/json"}
                connection.request("POST", "/v1/decisions/pay", body.encode(), headers)
                if (decision := json.load(connection.getresponse())).get("degraded") != []:
                    sys.exit(f"error: not a whole decision: {decision}")

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(send_share, range(CONNECTIONS)))


def summarise(loads: Mapping[str, list[Load]], peer: str) -> dict[str, dict[str, float]]:
    """Returns the medians of the rounds. A ratio compares with the peer in the same round."""
    figures = {}
    for name, own in loads.items():
        ratios = [load.per_second / other.per_second for load, other in zip(own, loads[peer], strict=True)]
        figures[name] = {
            "per_second": round(statistics.median(load.per_second for load in own)),
            "ratio": round(statistics.median(ratios), 3),
            "lowest": round(min(ratios), 3),
            "highest": round(max(ratios), 3),
            "p99_ms": round(statistics.median(load.p99_ms for load in own), 2),
        }
    return figures


def table(figures: Mapping[str, Mapping[str, float]]) -> str:
    """Returns a table in Markdown, with a row for each name."""
    columns = list(dict.fromkeys(column for row in figures.values() for column in row))
    rows = [["", *columns], ["---"] * (len(columns) + 1)]
    rows += [[name, *(str(row.get(column, "")) for column in columns)] for name, row in figures.items()]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)
