"""The choice of a node for each attempt, without IO, so that both clients share it.

A call is a generator. It yields what it needs: an `Attempt`, or a pause in seconds.
"""

import contextlib
import email.utils
import logging
import random
import time
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeAlias, TypeVar

import httpx2

from verdict import errors
from verdict._json import dumps

PAUSE_FIRST_S, PAUSE_MAX_S = 0.05, 1.0
# Refusals that come before a request has any effect: behind, busy, draining, another region, beyond the rate,
# removed, out of service.
UNPROCESSED = {"VD0809", "VD0804", "VD0811", "VD0825", "VD0826", "VD0620", "VD0626"}
REVISION_FOREIGN = "VD0615"


@dataclass(frozen=True)
class Attempt:
    """One request to one node. `until` is a time of `time.monotonic`."""

    method: str
    url: str
    headers: Mapping[str, str]
    content: bytes | None
    until: float


Result = TypeVar("Result")
Steps: TypeAlias = Generator[Attempt | float, httpx2.Response | httpx2.RequestError | None, Result]


class Nodes:
    """The nodes of a client. It stays with one until that fails, because retries are cheapest there."""

    def __init__(self, urls: Sequence[str], api_key: str) -> None:
        if not urls or not all(url.startswith(("http://", "https://")) for url in urls):
            raise ValueError(f"expected addresses such as http://127.0.0.1:7700, got {list(urls)}")
        if not (api_key.isascii() and api_key.isprintable()):
            raise ValueError("the API key has a character that no key has")
        self.urls, self.api_key = [url.rstrip("/") for url in urls], api_key
        self.current = random.randrange(len(urls))
        self.min_revision = 0

    def send(self, method: str, path: str, body: object, until: float, is_repeatable: bool = True) -> Steps[Any]:
        """Returns the JSON of the first success. Every attempt has the same bytes."""
        content = None if body is None else dumps(body).encode()
        count, first, started = len(self.urls), self.current, time.monotonic()
        # A node that hangs must leave time for another.
        share = (until - started) / (2 if count > 1 and is_repeatable else 1)
        due = {(first + step) % count: started for step in range(count)}
        error: errors.VerdictError = errors.Unavailable("the deadline has passed")
        failures = 0
        while due:
            node = min(due, key=due.__getitem__)
            now = time.monotonic()
            if max(now, due[node]) >= until:
                break
            if due[node] > now:
                yield due[node] - now
            end = min(until, time.monotonic() + share)
            answer = yield Attempt(method, self.urls[node] + path, self._headers(content), content, end)
            if isinstance(answer, httpx2.Response) and answer.is_success:
                with contextlib.suppress(ValueError):
                    value = answer.json()
                    self.current = node
                    return value
            error = _error_of(answer, self.urls[node])
            if error.code == REVISION_FOREIGN and self.min_revision:
                logging.getLogger("verdict").warning("the cluster was restored, and lacks the client's last change")
                self.min_revision = 0
                continue
            is_unsent = isinstance(answer, httpx2.ConnectError | httpx2.ConnectTimeout | httpx2.PoolTimeout)
            is_safe = is_repeatable or is_unsent or error.code in UNPROCESSED
            if not (isinstance(error, errors.Unavailable | errors.WrongRegion) and is_safe):
                break
            if self.current == node:
                self.current = (node + 1) % count
            pause = min(PAUSE_MAX_S, PAUSE_FIRST_S * 2 ** min(failures // count, 8)) * random.uniform(0.5, 1)
            failures += 1
            if isinstance(answer, httpx2.TimeoutException):
                pause = share
            due[node] = time.monotonic() + max(pause, _retry_after(answer))
            if isinstance(error, errors.RateExceeded):
                due = dict.fromkeys(due, due[node])
            elif isinstance(error, errors.WrongRegion):
                del due[node]
        raise error

    def _headers(self, content: bytes | None) -> dict[str, str]:
        headers = {"Authorization": f"Bearer {self.api_key}"}
        if content is not None:
            headers["Content-Type"] = "application/json"
        if self.min_revision:
            headers["X-Verdict-Min-Revision"] = str(self.min_revision)
        return headers


def _error_of(answer: httpx2.Response | httpx2.RequestError | None, url: str) -> errors.VerdictError:
    if not isinstance(answer, httpx2.Response):
        return errors.Unavailable(f"{url} did not respond: {answer!r}")
    with contextlib.suppress(ValueError, KeyError, TypeError):
        return errors.from_problem(answer.json())
    # A proxy has responded.
    status = answer.status_code
    detail = f"{url} sent the status {status}, and no response of Verdict"
    if answer.is_success:
        return errors.Unavailable(detail, status=status)
    return errors.from_problem({"type": "", "title": "", "status": status, "detail": detail, "code": "", "faults": []})


def _retry_after(answer: object) -> float:
    """Returns the seconds of the header, which has a number or a date."""
    text = answer.headers.get("Retry-After", "") if isinstance(answer, httpx2.Response) else ""
    with contextlib.suppress(ValueError):
        return int(text) if text.isdecimal() else email.utils.parsedate_to_datetime(text).timestamp() - time.time()
    return 0
