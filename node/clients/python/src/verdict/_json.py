"""JSON of requests. The standard encoder would round a decimal, and refuses the values of data frames.

A value gives the same text in every process, because a node refuses a retry with another body.
"""

import datetime
import email.headerregistry
import enum
import ipaddress
import json
import math
import uuid
from collections.abc import Mapping, Sequence, Set, ValuesView
from decimal import Decimal
from typing import Any

# An interface is an address too.
TEXT_TYPES = (uuid.UUID, ipaddress.IPv4Address, ipaddress.IPv6Address, ipaddress.IPv4Network, ipaddress.IPv6Network)


class Encoded(str):
    """A result of `dumps`, which it passes on unchanged."""


def time_text(value: datetime.date) -> str:
    if isinstance(value, datetime.datetime) and value.utcoffset() is None:
        raise ValueError(f"{value} has no time zone: add one, such as tzinfo=datetime.UTC")
    return value.isoformat()


def to_plain(value: Any) -> object:
    """Returns what a value stands for. NaN, and pandas' NA and NaT, are missing values."""
    if isinstance(value, enum.Enum):
        return to_plain(value.value)
    library, name = type(value).__module__.partition(".")[0], type(value).__name__
    if library == "numpy":
        return _from_numpy(value)
    if library == "pandas" and name in ("NAType", "NaTType"):
        return None
    if library == "pandas" and getattr(value, "ndim", 0) == 1:
        # A series would widen its float32 values on the way, and its array does not.
        return list(getattr(value, "array", value))
    if isinstance(value, float | Decimal):
        return None if math.isnan(value) else value
    if isinstance(value, datetime.date):
        return time_text(value)
    if isinstance(value, email.headerregistry.Address):
        return value.addr_spec
    return str(value) if isinstance(value, TEXT_TYPES) else value


def _from_numpy(value: Any) -> object:
    import numpy

    if value is numpy.ma.masked:
        return None
    if isinstance(value, numpy.ndarray):
        return list(value) if value.ndim else to_plain(value[()])
    if isinstance(value, numpy.floating):
        # The shortest digits that give this value, so that a float32 of 19.99 is 19.99.
        return to_plain(float(numpy.format_float_scientific(value)))
    if isinstance(value, numpy.datetime64 | numpy.timedelta64) and numpy.isnat(value):
        return None
    if isinstance(value, numpy.timedelta64):
        raise TypeError(f"a flow has no type for the duration {value}: send a number, such as its seconds")
    if isinstance(value, numpy.datetime64):
        # numpy has no time zones, and pandas converts a time to UTC for it.
        time = value.astype("datetime64[us]").item().replace(tzinfo=datetime.UTC)
        is_date = numpy.datetime_data(value.dtype)[0] in ("Y", "M", "W", "D")
        return time_text(time.date() if is_date else time)
    return value.item() if isinstance(value, numpy.generic) else value


def to_text(value: object) -> str:
    """Returns a value for a path or a query. Half an emoji becomes the replacement character, as it does in a node."""
    value = to_plain(value)
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "replace")


def dumps(value: object) -> str:
    """Returns JSON with every digit of a decimal."""
    if isinstance(value, Encoded):
        return value
    value = to_plain(value)
    if isinstance(value, float | Decimal):
        if math.isinf(value):
            raise ValueError("JSON has no infinite number")
        return str(value)
    if isinstance(value, Mapping):
        members = (f"{json.dumps(str(to_plain(name)))}:{dumps(item)}" for name, item in value.items())
        return "{" + ",".join(members) + "}"
    if isinstance(value, Set):
        return "[" + ",".join(sorted(map(dumps, value))) + "]"
    if isinstance(value, Sequence | ValuesView) and not isinstance(value, str | bytes | bytearray | memoryview):
        return "[" + ",".join(map(dumps, value)) + "]"
    return json.dumps(value)
