"""From the bytes of a message to the fields of a request or an outcome: JSON, a schema registry, and a mapping."""

import datetime
import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from confluent_kafka import Message
from confluent_kafka.serialization import MessageField, SerializationContext

from verdict import errors
from verdict.kafka._health import Status

NOT_JSON = "VD0401"
# A zero, and the id of a schema.
FRAME_BYTES = 5
SCHEMA_NOT_FOUND = 40403
ABSENT = object()


def _read_object(fields: list[tuple[str, Any]]) -> dict[str, Any]:
    if len(unique := dict(fields)) < len(fields):
        raise errors.InvalidRequest("the message has a field twice", NOT_JSON)
    return unique


def read_json(content: bytes) -> Any:
    # `int` refuses NaN and Infinity.
    text = content.decode(errors="replace")
    return json.loads(text, parse_float=Decimal, parse_constant=int, object_pairs_hook=_read_object)


def _to_json(value: Any) -> Any:
    """Converts the values of Avro that a request cannot have. Hexadecimal digits keep binary keys distinct."""
    if isinstance(value, dict):
        return {name: _to_json(field) for name, field in value.items()}
    if isinstance(value, list):
        return [_to_json(item) for item in value]
    if isinstance(value, datetime.time | datetime.datetime):
        return value.isoformat()
    return value.hex() if isinstance(value, bytes) else value


class Registry:
    """A schema registry. Its client keeps the schemas."""

    def __init__(self, settings: dict[str, Any]) -> None:
        # These libraries load slowly, and most bridges do not need them.
        from confluent_kafka.schema_registry import SchemaRegistryClient
        from confluent_kafka.schema_registry.avro import AvroDeserializer

        self._client = SchemaRegistryClient(settings)
        self._avro = AvroDeserializer(self._client)
        self._types: dict[int, str] = {}

    def decode(self, topic: str, content: bytes) -> Any:
        """Raises `Unavailable` unless the message is at fault, so that an outage loses none."""
        try:
            return self._decode(topic, content)
        except errors.InvalidRequest:
            raise
        except Exception as error:
            status = getattr(error, "http_status_code", None)
            if getattr(error, "error_code", None) == SCHEMA_NOT_FOUND:
                raise errors.InvalidRequest("the registry lacks the schema of the message", NOT_JSON) from None

            is_known = int.from_bytes(content[1:FRAME_BYTES]) in self._types
            if status or not is_known or type(error).__module__.startswith(("httpx", "requests", "authlib")):
                raise errors.Unavailable(f"the schema registry failed: {status or type(error).__name__}") from None
            # The library's text can quote the message.
            raise errors.InvalidRequest("the message does not fit its schema", NOT_JSON) from None

    def _decode(self, topic: str, content: bytes) -> Any:
        schema_id = int.from_bytes(content[1:FRAME_BYTES])
        if schema_id >= 1 << 31:
            raise errors.InvalidRequest("the message has no id of a schema", NOT_JSON)
        if schema_id not in self._types:
            self._types[schema_id] = self._client.get_schema(schema_id).schema_type or "AVRO"

        if self._types[schema_id] == "AVRO":
            return _to_json(self._avro(content, SerializationContext(topic, MessageField.VALUE)))
        if self._types[schema_id] == "JSON":
            # The library's reader would round decimals.
            return read_json(content[FRAME_BYTES:])
        raise errors.InvalidRequest("the message is neither JSON nor Avro: give --decoder", NOT_JSON)


class FieldMap:
    """The rules of `--map`: FIELD=PATH takes a value of the message, and FIELD:=JSON is a constant."""

    def __init__(self, rules: Sequence[str], status: Status) -> None:
        self._status = status
        self._paths: dict[str, list[str]] = {}
        self._constants: dict[str, Any] = {}
        self._reported: set[str] = set()
        for rule in rules:
            target, _, source = rule.partition("=")
            field = target.removesuffix(":")
            if not (field and source) or field in self._paths | self._constants:
                raise ValueError(f"{rule}: write FIELD=PATH or FIELD:=JSON, once for each field")
            if field == target:
                self._paths[field] = [name for name in source.split(".") if name]
                continue
            try:
                self._constants[field] = read_json(source.encode())
            except ValueError:
                raise ValueError(f"{rule}: the constant is no JSON; a text needs double quotes") from None

    def apply(self, message: Any) -> dict[str, Any]:
        found = {field: self._find(field, message) for field in self._paths}
        values = {field: value for field, value in found.items() if value is not ABSENT}

        # A producer has changed its format. The flow would approve such requests for lack of any value.
        needed = [field for field in found if field.partition(".")[0] == "input"] or list(found)
        if all(values.get(field) is None for field in needed):
            raise errors.InvalidRequest("the message lacks the mapped fields", NOT_JSON)

        body: dict[str, Any] = {}
        for field, value in sorted((values | self._constants).items()):
            outer, _, inner = field.partition(".")
            body[outer] = {**(body.get(outer) or {}), inner: value} if inner else value
        return body

    def _find(self, field: str, value: Any) -> Any:
        path = self._paths[field]
        for name in path:
            if isinstance(value, list) and name.isdecimal() and int(name) < len(value):
                value = value[int(name)]
            elif isinstance(value, dict) and name in value:
                value = value[name]
            elif value is not None:
                self._count_absent(field)
                return ABSENT

        if isinstance(value, dict):
            # A flow refuses unknown fields, such as the id in a flat message.
            taken = {other[len(path)] for other in self._paths.values() if other != path == other[: len(path)]}
            return {name: inner for name, inner in value.items() if name not in taken}
        return value

    def _count_absent(self, field: str) -> None:
        self._status.values["absent_fields_total"] += 1
        if field not in self._reported:
            self._reported.add(field)
            self._status.log.warning("a message lacks the path of a mapped field: field=%s", field)


@dataclass
class Decoder:
    """The reader of one topic's values."""

    registry: Registry | None
    function: Callable[[Message], Any] | None
    fields: FieldMap | None

    def decode(self, message: Message) -> Any:
        value = self._read(message)
        return self.fields.apply(value) if self.fields else value

    def _read(self, message: Message) -> Any:
        if self.function:
            try:
                return _to_json(self.function(message))
            except errors.Unavailable:
                raise
            except Exception as error:
                raise errors.InvalidRequest(f"the decoder raised {type(error).__name__}", NOT_JSON) from None

        content = message.value() or b""
        if len(content) <= FRAME_BYTES or content[0] != 0:
            return read_json(content)
        if self.registry:
            return self.registry.decode(message.topic() or "", content)
        try:
            return read_json(content[FRAME_BYTES:])
        except ValueError:
            raise errors.InvalidRequest("the message names a schema: give --schema-registry", NOT_JSON) from None
