"""A small client of Valkey. The arguments of the scripts have zero bytes, which `valkey-cli` cannot take."""

import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from deploy_checks.common import ROOT, wait

Word = bytes | str | int


class ServerError(Exception):
    """An error response."""


class Connection:
    def __init__(self, port: int) -> None:
        self.port = port
        with socket.create_connection(("127.0.0.1", port)) as connection:
            self.stream = connection.makefile("rwb")

    def call(self, *words: Word) -> Any:
        parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        self.stream.write(b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts))
        self.stream.flush()
        return self.read()

    def read(self) -> Any:
        kind = self.stream.read(1)
        line = self.stream.readline()[:-2]
        if kind == b"-":
            raise ServerError(line.decode(errors="replace"))
        if kind == b"*":
            return [self.read() for _ in range(int(line))]
        if kind == b"$":
            return None if line == b"-1" else self.stream.read(int(line) + 2)[:-2]
        return line if kind == b"+" else int(line)

    def info(self, name: str) -> str:
        return str(self.call("INFO", "everything").decode().partition(f"\n{name}:")[2].split()[0])


@contextmanager
def empty_server() -> Iterator[Connection]:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]

    command = ["valkey-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL) as server,
    ):
        try:
            yield wait("Valkey listens", lambda: Connection(port))
        finally:
            server.kill()


def read_script(name: str) -> str:
    return (ROOT / f"actors/windows/src/valkey/{name}.lua").read_text()


def documented_user(password: str) -> list[str]:
    """Returns the name and the rules in the manual's ACL line."""
    page = (ROOT / "docs/internals/regions/valkey-storage.md").read_text()
    line = page.partition("\nACL SETUSER ")[2].splitlines()[0]
    return [word.replace("PASSWORD", password) for word in line.split()]
