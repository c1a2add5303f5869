"""From the bytes of a message to the fields of a request or an outcome: JSON, a schema registry, and a mapping."""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from confluent_kafka import Message
from confluent_kafka.serialization import MessageField, SerializationContext

from verdict import errors
from verdict.kafka._health import Status
from verdict.kafka._values import NOT_JSON, extend_avro, to_json

# A zero, and the id of a schema.
FRAME_BYTES = 5
SCHEMA_NOT_FOUND = 40403
ABSENT = object()
ID_FIELDS = ("request_id", "id", "decision_id")


def _read_object(fields: list[tuple[str, Any]]) -> dict[str, Any]:
    if len(unique := dict(fields)) < len(fields):
        raise errors.InvalidRequest("the message has a field twice", NOT_JSON)
    return unique


def read_json(content: bytes) -> Any:
    # `int` refuses NaN and Infinity.
    text = content.decode(errors="replace")
    return json.loads(text, parse_float=Decimal, parse_constant=int, object_pairs_hook=_read_object)


class Registry:
    """A schema registry. Its client keeps the schemas."""

    def __init__(self, settings: dict[str, Any]) -> None:
        # These libraries load slowly, and most bridges do not need them.
        from confluent_kafka.schema_registry import SchemaRegistryClient
        from confluent_kafka.schema_registry.avro import AvroDeserializer

        extend_avro()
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
            return self._avro(content, SerializationContext(topic, MessageField.VALUE))
        if self._types[schema_id] == "JSON":
            # The library's reader would round decimals.
            return read_json(content[FRAME_BYTES:])
        raise errors.InvalidRequest("the message is neither JSON nor Avro: give --decoder", NOT_JSON)


@dataclass
class Source:
    """The right side of a rule: a path, then perhaps `:text` or `:utc`, then perhaps `?`."""

    path: list[str]
    form: str | None
    is_optional: bool

    @classmethod
    def parse(cls, text: str) -> "Source":
        path = text.removesuffix("?")
        form = None
        if path.endswith((":text", ":utc")):
            path, _, form = path.rpartition(":")
        return cls([name for name in path.split(".") if name], form, text.endswith("?"))


class FieldMap:
    """The rules of `--map`: FIELD=PATH takes a value of the message, and FIELD:=JSON is a constant."""

    def __init__(self, rules: Sequence[str], status: Status) -> None:
        self._status = status
        self._sources: dict[str, Source] = {}
        self._constants: dict[str, Any] = {}
        self._reported: set[str] = set()
        for rule in rules:
            target, _, source = rule.partition("=")
            field = target.removesuffix(":")
            if not (field and source) or field in self._sources | self._constants:
                raise ValueError(f"{rule}: write FIELD=PATH or FIELD:=JSON, once for each field")
            if field == target:
                self._sources[field] = Source.parse(source)
                continue
            try:
                self._constants[field] = read_json(source.encode())
            except ValueError:
                raise ValueError(f"{rule}: the constant is no JSON; a text needs double quotes") from None

    def apply(self, message: Any) -> dict[str, Any]:
        values = {}
        for field, source in self._sources.items():
            value = self._find(field, message)
            if value is not ABSENT:
                values[field] = to_json(value, field, "text" if field in ID_FIELDS else source.form)
            # With the offset as its id, a message that was sent twice would count twice.
            if field in ID_FIELDS and not source.is_optional and values.get(field) in (None, ""):
                raise errors.InvalidRequest(f"the message lacks the mapped {field}", NOT_JSON)

        # A producer has changed its format. The flow would approve such requests for lack of any value.
        needed = [field for field in self._sources if field.partition(".")[0] == "input"] or list(self._sources)
        if all(values.get(field) is None for field in needed):
            raise errors.InvalidRequest("the message lacks the mapped fields", NOT_JSON)

        body: dict[str, Any] = {}
        for field, value in sorted((values | self._constants).items()):
            outer, _, inner = field.partition(".")
            body[outer] = {**(body.get(outer) or {}), inner: value} if inner else value
        return body

    def _find(self, field: str, value: Any) -> Any:
        path = self._sources[field].path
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
            paths = (source.path for source in self._sources.values())
            taken = {other[len(path)] for other in paths if other != path == other[: len(path)]}
            return {name: inner for name, inner in value.items() if name not in taken}
        return value

    def _count_absent(self, field: str) -> None:
        if self._sources[field].is_optional:
            return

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

    def is_plain(self) -> bool:
        return not (self.registry or self.function or self.fields)

    def decode(self, message: Message) -> Any:
        value = self._read(message)
        if self.fields:
            return self.fields.apply(value)
        return value if self.is_plain() else to_json(value)

    def _read(self, message: Message) -> Any:
        if self.function:
            try:
                return self.function(message)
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
