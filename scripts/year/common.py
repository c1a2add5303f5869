"""Times, comparisons and waits that all parts of the simulated year share."""

import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any, TypeVar

Json = Any
T = TypeVar("T")

# All times are milliseconds.
HOUR = 3_600_000
DAY = 24 * HOUR
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

WAIT_SECONDS_MAX = 120


class Mismatch(Exception):
    """A difference between the product and the ledger, or a request that failed."""


def to_text(at: int) -> str:
    return (EPOCH + timedelta(milliseconds=at)).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def from_text(text: str) -> int:
    return (datetime.fromisoformat(text) - EPOCH) // timedelta(milliseconds=1)


def expect(what: str, found: object, expected: object) -> None:
    """Fails unless both values are equal. Of two dictionaries it names the first entry that differs."""
    if found == expected:
        return

    if isinstance(found, dict) and isinstance(expected, dict):
        for key in [*expected, *found]:
            expect(f"{what}, {key}", found.get(key), expected.get(key))

    raise Mismatch(f"{what}: the product has {found}, and the ledger expects {expected}")


def expect_text(what: str, text: str, *parts: str) -> None:
    for part in parts:
        if part not in text:
            raise Mismatch(f"{what}: {part!r} is missing in {text!r}")


def expect_refusal(what: str, action: Callable[[], object], reason: str) -> None:
    try:
        action()
    except Mismatch as error:
        # The message begins with the request, which must not count as the reason.
        expect_text(f"the refusal of {what}", str(error).partition(": ")[2], reason)
    else:
        raise Mismatch(f"the product accepts {what}")


def eventually(check: Callable[[], T], seconds_max: int = WAIT_SECONDS_MAX) -> T:
    """Repeats a check until it passes, for results that the product promises only after background work."""
    started = time.monotonic()

    while True:
        try:
            return check()
        except Mismatch:
            waited = time.monotonic() - started
            if waited > seconds_max:
                raise
            time.sleep(min(0.02 + waited / 10, 1))
