"""The two clients. They only perform the attempts and pauses that a call asks for."""

import os
import ssl
import time
from collections.abc import Sequence
from typing import Any, Self

import anyio
import httpx2

from verdict._calls import Calls
from verdict._retries import Attempt, Result, Steps


class _TimeLeft(dict[str, float]):
    """Timeouts that shrink from phase to phase. Fixed ones would give each phase all the time."""

    def __init__(self, until: float) -> None:
        super().__init__()
        self.until = until

    def get(self, *_: Any) -> float:
        return max(0.001, self.until - time.monotonic())


def _request(attempt: Attempt) -> httpx2.Request:
    timeouts = {"timeout": _TimeLeft(attempt.until)}
    return httpx2.Request(
        attempt.method, attempt.url, headers=attempt.headers, content=attempt.content, extensions=timeouts
    )


def _trust(ca: str | os.PathLike[str] | None) -> ssl.SSLContext | bool:
    return ssl.create_default_context(cafile=ca) if ca else True


class Client(Calls):
    """A client that blocks. Threads may share it.

    `nodes` and `api_key` default to VERDICT_URL, with commas between addresses, and VERDICT_API_KEY. `timeout` is the
    seconds for a request with all its retries. `ca` is the PEM file of the authority that signed the nodes.
    """

    def __init__(
        self,
        nodes: str | Sequence[str] | None = None,
        api_key: str | None = None,
        *,
        timeout: float = 30,
        ca: str | os.PathLike[str] | None = None,
    ) -> None:
        super().__init__(nodes, api_key, timeout, ca)
        self._http = httpx2.Client(verify=_trust(ca))

    def _run(self, steps: Steps[Result]) -> Result:
        answer: httpx2.Response | httpx2.RequestError | None = None
        while True:
            try:
                step = steps.send(answer)
            except StopIteration as end:
                result: Result = end.value
                return result
            if not isinstance(step, Attempt):
                time.sleep(step)
                continue
            try:
                answer = self._http.send(_request(step))
            except httpx2.RequestError as error:
                answer = error

    def close(self) -> None:
        """Closes the connections."""
        self._http.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncClient(Calls):
    """A client for asyncio and trio, with the arguments and methods of `Client`."""

    def __init__(
        self,
        nodes: str | Sequence[str] | None = None,
        api_key: str | None = None,
        *,
        timeout: float = 30,
        ca: str | os.PathLike[str] | None = None,
    ) -> None:
        super().__init__(nodes, api_key, timeout, ca)
        self._http = httpx2.AsyncClient(verify=_trust(ca))

    async def _run(self, steps: Steps[Result]) -> Result:
        answer: httpx2.Response | httpx2.RequestError | None = None
        while True:
            try:
                step = steps.send(answer)
            except StopIteration as end:
                result: Result = end.value
                return result
            if not isinstance(step, Attempt):
                await anyio.sleep(step)
                continue
            try:
                answer = await self._http.send(_request(step))
            except httpx2.RequestError as error:
                answer = error

    async def close(self) -> None:
        """Closes the connections."""
        await self._http.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
