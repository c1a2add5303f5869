"""The content of messages. No erasure reaches a topic, so only the fields that this module lists go out."""

import datetime
import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from confluent_kafka import Message

from verdict import errors
from verdict._json import Encoded, dumps

ID_CHARACTERS_MAX = 128
NOT_JSON = "VD0401"
# The path of such a fault is a text of the message.
UNKNOWN_KEY = "VD0103"
EPOCH = datetime.datetime.fromtimestamp(0, datetime.UTC)
# 1973 to 2286. Seconds are below, and microseconds above.
TIMESTAMPS = range(10**11, 10**13)


@dataclass(eq=False)
class Item:
    """A message as a request or an outcome."""

    place: dict[str, Any]
    body: Any


def find_place(message: Message) -> dict[str, Any]:
    return {"topic": message.topic(), "partition": message.partition(), "offset": message.offset()}


def name_place(place: Mapping[str, object]) -> str:
    name = ":".join(map(str, place.values()))
    return name if len(name) <= ID_CHARACTERS_MAX else hashlib.sha256(name.encode()).hexdigest()


def _read_object(fields: list[tuple[str, Any]]) -> dict[str, Any]:
    if len(unique := dict(fields)) < len(fields):
        raise errors.InvalidRequest("the message has a field twice", NOT_JSON)
    return unique


def read_item(message: Message, id_field: str, time_field: str) -> Item:
    """Gives the same body at each reading, so that a node knows a repeat."""
    place = find_place(message)
    try:
        # `int` refuses NaN and Infinity.
        text = (message.value() or b"").decode(errors="replace")
        body = json.loads(text, parse_float=Decimal, parse_constant=int, object_pairs_hook=_read_object)
        if type(body.get("request_id")) is int:
            body["request_id"] = str(body["request_id"])
        own_id = body.get(id_field)
        milliseconds = message.timestamp()[1]
        if body.get(time_field) is None and milliseconds > 0:
            if milliseconds not in TIMESTAMPS:
                raise errors.InvalidRequest("the timestamp of the message is not in milliseconds", NOT_JSON)
            body[time_field] = EPOCH + datetime.timedelta(milliseconds=milliseconds)
        body = {name: Encoded(dumps(value)) for name, value in body.items() if value is not None}
    except (ValueError, AttributeError, ArithmeticError, RecursionError):
        raise errors.InvalidRequest("the message is no JSON object", NOT_JSON) from None
    if own_id is not None and type(own_id) not in (str, int):
        raise errors.InvalidRequest(f"{id_field} is no text", NOT_JSON)
    return Item(place, {**body, id_field: name_place(place) if own_id in (None, "") else str(own_id)})


def _pick(source: Mapping[str, Any], names: str) -> dict[str, Any]:
    return {name: source.get(name) for name in names.split()}


def show_decision(decision: Mapping[str, Any]) -> dict[str, Any]:
    """Leaves out the evidence of reasons and the details of models, which can quote the input."""
    shown = _pick(decision, "decision_id request_id flow outcome as_of revision test stale degraded abstained")
    shown |= _pick(decision, "risk classification principal_reasons experiment control_group")
    if "shadow_outcome" in decision:
        shown |= _pick(decision, "enforced shadow_outcome")
    return {**shown, "reasons": [_pick(reason, "code source points outcome") for reason in decision["reasons"]]}


def show_case(case: Mapping[str, Any]) -> dict[str, Any]:
    shown = _pick(case, "id sequence flow queue state unit_hash decisions opened_at")
    return {**shown, "reviews": [_pick(review, "reason label code at") for review in case["reviews"]]}


def show_error(error: errors.VerdictError) -> dict[str, Any]:
    """Leaves out the texts of a node, which quote values. An error without a status is the bridge's own."""
    faults = [
        {"code": it["code"], "path": None if it["code"] == UNKNOWN_KEY else _shorten(it["path"])} for it in error.faults
    ]
    return {"code": error.code, "error": type(error).__name__ if error.status else error.detail, "faults": faults}


def _shorten(path: str) -> str:
    """Returns the field alone, without its position in the batch."""
    return re.sub(r"^(items|outcomes)\[\d+\]\.?", "", path)
