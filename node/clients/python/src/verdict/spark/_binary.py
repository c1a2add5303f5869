"""Bytes as the program reads them in Parquet: as text if the whole column is text, and otherwise as hex."""

import re
from collections.abc import Iterable, Iterator
from typing import Any

import pyarrow
from pyspark.sql import DataFrame

# Control characters, and the stand-ins of bytes that are no UTF-8.
NOT_TEXT = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\udc80-\udcff]")


def find_binary_columns(frame: DataFrame, columns: Iterable[str]) -> set[str]:
    """Looks at all rows, because every part must spell a key in the same way."""
    candidates = [name for name in columns if "binary" in frame.schema[name].dataType.simpleString()]
    if not candidates:
        return set()

    found = frame.select(*candidates).mapInArrow(_name_binary_columns, "name string")
    return {row.name for row in found.distinct().collect()}


def _name_binary_columns(batches: Iterable[pyarrow.RecordBatch]) -> Iterator[pyarrow.RecordBatch]:
    for batch in batches:
        names = [name for name in batch.column_names if _has_binary(batch[name].to_pylist())]
        yield pyarrow.record_batch({"name": pyarrow.array(names, "string")})


def _has_binary(value: Any) -> bool:
    if isinstance(value, bytes):
        return NOT_TEXT.search(value.decode(errors="surrogateescape")) is not None
    if isinstance(value, dict):
        value = list(value.values())
    return isinstance(value, list | tuple) and any(map(_has_binary, value))


def to_text(value: object, is_binary: bool) -> str:
    if not isinstance(value, bytes):
        return str(value)
    return f"0x{value.hex()}" if is_binary else value.decode(errors="replace")
