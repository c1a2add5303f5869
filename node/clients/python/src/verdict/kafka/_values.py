"""The values of Avro that JSON lacks. They are converted after the mapping, so that an unmapped one is no fault."""

import datetime
import functools
from collections.abc import Callable
from typing import Any

from verdict import errors

NOT_JSON = "VD0401"
OUT_OF_RANGE = object()


@functools.cache
def extend_avro() -> None:
    """Adds nanoseconds to fastavro, and keeps it from refusing a whole message for a time such as "never"."""
    from fastavro.read import LOGICAL_READERS

    readers: dict[str, Any] = LOGICAL_READERS
    for kind in ("long-timestamp", "long-local-timestamp"):
        readers[f"{kind}-nanos"] = functools.partial(_read_nanos, readers[f"{kind}-micros"])
    for name, read in readers.items():
        readers[name] = functools.partial(_read_in_range, read)


def _read_nanos(read_micros: Callable[..., Any], nanos: int, *schemas: Any) -> Any:
    return read_micros(nanos // 1_000, *schemas)


def _read_in_range(read: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return read(*arguments)
    except (OverflowError, ValueError):
        return OUT_OF_RANGE


def to_json(value: Any, field: str = "the message", form: str | None = None) -> Any:
    """Converts a value. `form` is the suffix of its rule: `text` or `utc`."""
    if isinstance(value, dict):
        return {name: to_json(inner, field, form) for name, inner in value.items()}
    if isinstance(value, list):
        return [to_json(item, field, form) for item in value]
    if value is OUT_OF_RANGE:
        raise errors.InvalidRequest(f"{field} has a value that does not fit its logical type", NOT_JSON)

    if isinstance(value, bytes):
        # A decimal field would read the digits 04e2 as 400.
        if form != "text":
            advice = "map a key with PATH:text, and give the type of a number its logicalType"
            raise errors.InvalidRequest(f"{field} has bytes: {advice}", NOT_JSON)
        return value.hex()

    if form == "utc" and isinstance(value, datetime.datetime):
        value = value.replace(tzinfo=value.tzinfo or datetime.UTC)
    if isinstance(value, datetime.time | datetime.datetime):
        return value.isoformat()
    return str(value) if form == "text" and type(value) is int else value
