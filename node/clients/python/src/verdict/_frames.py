"""Data frames of responses. pandas is an extra, so it loads only here."""

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import pandas

DECISION_COLUMNS = ["decision_id", "at", "outcome"]


def frame(rows: Sequence[Mapping[str, Any]], first_columns: Sequence[str]) -> "pandas.DataFrame":
    """Returns the rows with UTC times. Whole numbers stay whole beside missing ones."""
    try:
        import pandas
    except ImportError as error:
        raise ImportError("data frames need the extra `frames` of the package verdict") from error
    columns: dict[str, Any] = {}
    for name in dict.fromkeys([*first_columns, *(name for row in rows for name in row)]):
        values = [row.get(name) for row in rows]
        if name in first_columns and name in ("at", "as_of"):
            columns[name] = pandas.to_datetime(pandas.Series(values, dtype=object), utc=True, format="ISO8601")
        elif set(map(type, values)) == {int, type(None)}:
            columns[name] = pandas.Series(values, dtype="Int64")
        else:
            columns[name] = pandas.Series(values)
    return pandas.DataFrame(columns)


def merge(rows: Iterable[Mapping[str, Any]], own: Sequence[str], parts: Sequence[str]) -> list[dict[str, Any]]:
    """Lifts the values of nested objects into columns. One with a name that is taken becomes `PART.NAME`."""
    merged, owners = [], dict.fromkeys(own, "")
    for row in rows:
        flat = {name: row.get(name) for name in own}
        for part in parts:
            for name, value in (row.get(part) or {}).items():
                flat[name if owners.setdefault(name, part) == part else f"{part}.{name}"] = value
        merged.append(flat)
    return merged
