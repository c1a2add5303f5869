"""Containers without an engine: a network namespace on one bridge, a DNS name, and the image under bubblewrap."""

import http.client
import itertools
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import threading
from dataclasses import dataclass, field
from pathlib import Path

from .common import TIMEOUT_S, Crash, Json, require, run, wait

BRIDGE = "10.77.0.1"
USER = 65532
IMAGE = Path("image")
# The DNS server's records.
ADDRESSES: dict[str, str] = {}
NUMBERS = itertools.count(2)


def start_network() -> None:
    """Makes the bridge and its DNS server. The caller has its own network and mount namespaces, with no route out."""
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    steps = ["link set lo up", "link add hosts address 02:00:00:00:00:01 type bridge", "link set hosts up"]
    run("ip", "-batch", "-", text="\n".join([*steps, f"address add {BRIDGE}/16 dev hosts"]))
    Path("resolv.conf").write_text(f"nameserver {BRIDGE}\n")
    Path("hosts").write_text("127.0.0.1 localhost\n")
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((BRIDGE, 53))
    threading.Thread(target=serve_names, args=[server], daemon=True).start()


def serve_names(server: socket.socket) -> None:
    while True:
        query, client = server.recvfrom(512)
        labels, end = [], 12
        while length := query[end]:
            labels.append(query[end + 1 : end + 1 + length].decode())
            end += 1 + length
        address = ADDRESSES.get(".".join(labels))
        record = b""
        if address and query[end + 1 : end + 3] == b"\0\1":
            # The name of the question, type A, class IN, one second to live, four bytes.
            record = bytes.fromhex("c00c 0001 0001 00000001 0004") + socket.inet_aton(address)
        flags = b"\x85\x80" if address else b"\x85\x83"
        counts = bytes([0, 1, 0, bool(record), 0, 0, 0, 0])
        server.sendto(query[:2] + flags + counts + query[12 : end + 5] + record, client)


def make_volume(path: Path) -> Path:
    """Makes an empty folder that belongs to the image's user."""
    shutil.rmtree(path, ignore_errors=True)
    path.mkdir(parents=True)
    os.chown(path, USER, USER)
    return path


@dataclass
class Host:
    """One container. It gets another address at each start."""

    name: str
    command: list[str]
    # Folders and files of this machine, by their paths in the container.
    writable: dict[str, Path]
    read_only: dict[str, Path]
    environment: dict[str, str] = field(default_factory=dict)
    key: str = ""
    certificate: Path | None = None
    address: str = ""
    namespace: str = ""
    process: subprocess.Popen[bytes] | None = None

    def confine(self, command: list[str]) -> list[str]:
        """Returns a command line that runs `command` as the image's user, in the read-only image."""
        line = f"ip netns exec {self.namespace} setpriv --reuid {USER} --regid {USER} --clear-groups".split()
        line += ["bwrap", "--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", self.name.split(".")[0]]
        line += ["--ro-bind", str(IMAGE.resolve()), "/", "--chdir", "/var/lib/verdict", "--clearenv"]
        for name, value in {"PATH": "/usr/bin", **self.environment}.items():
            line += ["--setenv", name, value]
        for option, target in (("--proc", "/proc"), ("--dev", "/dev"), ("--tmpfs", "/tmp")):
            (IMAGE / target[1:]).mkdir(exist_ok=True)
            line += [option, target]
        read_only = {"/etc/resolv.conf": Path("resolv.conf"), "/etc/hosts": Path("hosts"), **self.read_only}
        for target, source in (self.writable | read_only).items():
            point = IMAGE / target[1:]
            (point if source.is_dir() else point.parent).mkdir(parents=True, exist_ok=True)
            point.touch()
            line += ["--ro-bind" if target in read_only else "--bind", str(source.resolve()), target]
        return [*line, *command]

    def connect(self) -> None:
        number = next(NUMBERS)
        self.namespace = name = f"host{number}"
        self.address = f"10.77.{number // 250}.{number % 250 + 1}"
        steps = [f"netns add {name}", f"link add {name} type veth peer name eth0 netns {name}"]
        run("ip", "-batch", "-", text="\n".join([*steps, f"link set {name} master hosts up"]))
        steps = ["link set lo up", f"address add {self.address}/16 dev eth0", "link set eth0 up"]
        run("ip", "-netns", name, "-batch", "-", text="\n".join(steps))
        ADDRESSES[self.name] = self.address

    def disconnect(self) -> None:
        del ADDRESSES[self.name]
        run("ip", "-batch", "-", text=f"link delete {self.namespace}\nnetns delete {self.namespace}")

    def start(self) -> None:
        self.connect()
        with open(f"{self.name.split('.')[0]}.log", "a") as log:
            print(f"== start at {self.address}", file=log, flush=True)
            self.process = subprocess.Popen(self.confine(self.command), stdout=log, stderr=log)

    def require_no_crash(self) -> None:
        if (process := self.process) and process.poll() is not None and process is self.process:
            raise Crash(f"{self.name} has ended by itself, with exit status {process.returncode}")

    def end(self, number: signal.Signals) -> int:
        """Sends a signal to the program, because bubblewrap passes none on. Returns the exit status."""
        self.require_no_crash()
        process, self.process = self.process, None
        assert process
        os.kill(int(wait("the program starts", lambda: run("pgrep", "--parent", str(process.pid)))), number)
        return process.wait(TIMEOUT_S)

    def kill(self) -> None:
        """Cuts the link first, so that the other hosts get silence in place of closed connections."""
        self.disconnect()
        self.end(signal.SIGKILL)

    def stop(self) -> None:
        status = self.end(signal.SIGTERM)
        require(status == 0, f"{self.name} ended with exit status {status}")
        self.disconnect()

    def execute(self, *command: str) -> str:
        return run(*self.confine(list(command)))

    def request(self, path: str, body: Json = None, port: int = 7700, key: str | None = None) -> tuple[int, str]:
        self.require_no_crash()
        connection = http.client.HTTPConnection(self.address, port, timeout=5)
        if self.certificate:
            context = ssl.create_default_context(cafile=self.certificate)
            context.check_hostname = False
            connection = http.client.HTTPSConnection(self.address, port, timeout=5, context=context)
        headers = {"Content-Type": "application/json", "Authorization": f"Bearer {self.key if key is None else key}"}
        try:
            connection.request("POST" if body else "GET", path, body and json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read().decode()
        except http.client.HTTPException as error:
            raise OSError(f"{self.name}{path}: {error!r}") from error
        finally:
            connection.close()

    def get(self, path: str, port: int = 7700) -> Json:
        status, text = self.request(path, port=port)
        require(status == 200, f"{self.name}{path}: {status} {text}")
        return json.loads(text)
