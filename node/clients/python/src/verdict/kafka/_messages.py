"""The content of messages. No erasure reaches a topic, so only the fields that this module lists go out."""

import datetime
import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from confluent_kafka import Message

from verdict import errors
from verdict._json import Encoded, dumps, to_plain
from verdict.kafka._decoding import Decoder
from verdict.kafka._values import NOT_JSON

ID_CHARACTERS_MAX = 128
# The path of such a fault is a text of the message.
UNKNOWN_KEY = "VD0103"
EPOCH = datetime.datetime.fromtimestamp(0, datetime.UTC)
# 1973 to 2286. Seconds are below, and microseconds above.
TIMESTAMPS = range(10**11, 10**13)


@dataclass(eq=False)
class Item:
    """A message as a request or an outcome. One without a body is not sent."""

    place: dict[str, Any]
    size: int
    # Its Kafka timestamp, the time in its body, and its turn in the merge. An unknown time is 0.
    timestamp_ms: int
    time_ms: int
    turn_ms: int = 0
    body: Any = None
    error: errors.VerdictError | None = None
    has_own_id: bool = True
    # None until the bridge has checked it.
    is_in_order: bool | None = None
    may_lack_outcomes: bool = False

    @classmethod
    def of(cls, message: Message) -> "Item":
        place = {"topic": message.topic(), "partition": message.partition(), "offset": message.offset()}
        milliseconds = message.timestamp()[1]
        timestamp_ms = milliseconds if milliseconds in TIMESTAMPS else 0
        return cls(place, len(message), timestamp_ms, timestamp_ms)


def name_place(place: Mapping[str, object], *suffix: str) -> str:
    name = ":".join(map(str, [*place.values(), *suffix]))
    return name if len(name) <= ID_CHARACTERS_MAX else hashlib.sha256(name.encode()).hexdigest()


def read_body(message: Message, decoder: Decoder, id_field: str, time_field: str) -> dict[str, str]:
    """Gives the same body at each reading, so that a node knows a repeat."""
    try:
        body = decoder.decode(message)
        if type(body.get("request_id")) is int:
            body["request_id"] = str(body["request_id"])
        own_id = to_plain(body.pop(id_field, None))

        if body.get(time_field) is None and message.timestamp()[1] > 0:
            body[time_field] = _to_time(message.timestamp()[1])
        elif decoder.fields and type(body.get(time_field)) is int:
            body[time_field] = _to_time(body[time_field])
        encoded: dict[str, str] = {name: Encoded(dumps(value)) for name, value in body.items() if value is not None}
    except (ValueError, TypeError, AttributeError, ArithmeticError, RecursionError):
        raise errors.InvalidRequest("the message is no JSON object", NOT_JSON) from None

    # Avro and Protobuf write 0 for a time that was not set, and all windows are empty in 1970.
    time_ms = None if decoder.is_plain() else read_time(encoded.get(time_field, ""))
    if time_ms is not None and time_ms not in TIMESTAMPS:
        raise errors.InvalidRequest(f"{time_field} is not between 1973 and 2286", NOT_JSON)

    if own_id is not None and type(own_id) not in (str, int):
        raise errors.InvalidRequest(f"{id_field} is no text", NOT_JSON)
    return encoded if own_id in (None, "") else {**encoded, id_field: str(own_id)}


def _to_time(milliseconds: int) -> datetime.datetime:
    if milliseconds not in TIMESTAMPS:
        raise errors.InvalidRequest("the timestamp of the message is not in milliseconds", NOT_JSON)
    return EPOCH + datetime.timedelta(milliseconds=milliseconds)


def read_time(encoded: str) -> int | None:
    """Returns the milliseconds of a time in a body."""
    try:
        time = datetime.datetime.fromisoformat(encoded.strip('"').upper())
    except ValueError:
        return None
    return (time.replace(tzinfo=time.tzinfo or datetime.UTC) - EPOCH) // datetime.timedelta(milliseconds=1)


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
