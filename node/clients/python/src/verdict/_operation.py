"""The decorator that makes a method of both clients from one generator."""

import functools
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, Self, overload

from verdict._retries import Result, Steps

if TYPE_CHECKING:
    from verdict._clients import AsyncClient, Client

Arguments = ParamSpec("Arguments")


class operation(Generic[Arguments, Result]):
    """A method that blocks in `Client`, and is a coroutine in `AsyncClient`."""

    def __init__(self, steps: Callable[Concatenate[Any, Arguments], Steps[Result]]) -> None:
        self.steps = steps
        self.__doc__ = steps.__doc__

    @overload
    def __get__(self, client: None, owner: type) -> Self: ...
    @overload
    def __get__(self, client: "Client", owner: type) -> Callable[Arguments, Result]: ...
    @overload
    def __get__(self, client: "AsyncClient", owner: type) -> Callable[Arguments, Coroutine[Any, Any, Result]]: ...
    def __get__(self, client: Any, owner: type) -> Any:
        if client is None:
            return self
        steps = self.steps.__get__(client)
        return functools.wraps(steps)(lambda *values, **named: client._run(steps(*values, **named)))
