"""JSON of requests. The standard encoder would round a decimal, and refuses the values of data frames."""

import datetime
import json
import math
import uuid
from collections.abc import Mapping
from decimal import Decimal


def time_text(value: datetime.date) -> str:
    if isinstance(value, datetime.datetime) and value.utcoffset() is None:
        raise ValueError(f"{value} has no time zone: add one, such as tzinfo=datetime.UTC")
    return value.isoformat()


def dumps(value: object) -> str:
    """Returns JSON with every digit of a decimal. NaN, and pandas' NA and NaT, are missing values."""
    kind = type(value)
    if kind.__module__.startswith("pandas") and kind.__name__ in ("NAType", "NaTType"):
        return "null"
    if isinstance(value, float | Decimal):
        if math.isinf(value):
            raise ValueError("JSON has no infinite number")
        return "null" if math.isnan(value) else str(value)
    if isinstance(value, Mapping):
        return "{" + ",".join(f"{json.dumps(str(name))}:{dumps(item)}" for name, item in value.items()) + "}"
    if isinstance(value, list | tuple | set | frozenset):
        return "[" + ",".join(map(dumps, value)) + "]"
    if isinstance(value, datetime.date):
        return json.dumps(time_text(value))
    if isinstance(value, uuid.UUID):
        return json.dumps(str(value))
    # numpy would turn a time into a bare number of nanoseconds.
    if kind.__module__ == "numpy" and hasattr(value, "tolist") and kind.__name__ != "datetime64":
        return dumps(value.tolist())
    return json.dumps(value)
