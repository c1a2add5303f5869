"""Paths, commands and waiting, for all parts."""

import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

ROOT = Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "scripts/deploy"
TIMEOUT_S = 180

Json = Any
Result = TypeVar("Result")


class Failure(Exception):
    """A check that does not hold."""


class Crash(Exception):
    """A program that has ended by itself. No wait can help then."""


def require(condition: object, what: str) -> None:
    if not condition:
        raise Failure(what)


def attempt(*command: str | Path, text: str = "") -> subprocess.CompletedProcess[str]:
    """Runs a command with `text` as its input, whatever its exit status."""
    return subprocess.run(command, input=text, capture_output=True, text=True, timeout=1800)


def run(*command: str | Path, text: str = "") -> str:
    """Runs a command that must succeed, and returns its output."""
    done = attempt(*command, text=text)
    require(done.returncode == 0, f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}")
    return done.stdout


def wait(what: str, look: Callable[[], Result | None]) -> Result:
    """Returns the first result of `look` that is true. Until the deadline, its failures only mean "not yet"."""
    deadline, problem = time.monotonic() + TIMEOUT_S, ""
    while time.monotonic() < deadline:
        try:
            if result := look():
                return result
        except (OSError, Failure) as error:
            problem = str(error)
        time.sleep(0.2)
    raise Failure(f"{what}, within {TIMEOUT_S} s. {problem}")


def find_deb() -> Path:
    return next(Path("packages").glob("*.deb")).resolve()


def make_certificate(certificate: Path, key: Path, name: str) -> None:
    options = [
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:prime256v1",
        "-nodes",
        "-subj",
        "/CN=verdict",
        "-days",
        "2",
    ]
    extensions = ["-addext", f"subjectAltName=DNS:{name}", "-addext", "basicConstraints=critical,CA:FALSE"]
    run("openssl", *options, *extensions, "-out", certificate, "-keyout", key)
    key.chmod(0o644)
