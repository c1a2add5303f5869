"""The work on one part: it becomes a folder of files, and the program runs a step on it.

node/history/src/parts.rs describes the steps and their files.
"""

import contextlib
import functools
import io
import json
import os
import tempfile
from collections.abc import Container, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import pyarrow
from pyarrow import RecordBatch, Table, compute, csv

from verdict import _program
from verdict.spark._binary import to_text

ROW_COLUMN = "verdict_row"
# A row with a summary has no other content. It travels with the others, so that no step runs twice.
WORK = pyarrow.schema(
    {**dict.fromkeys(["key", "time", "part", "row"], "int64"), **dict.fromkeys(["payload", "id", "summary"], "string")}
)
VALUES = pyarrow.schema({"part": "int64", "lines": "string", "summary": "string"})
BLOCK_BYTES = 2 << 20
WHOLE_FLOAT_MAX = float(1 << 53)
# In CSV an empty text is no value, and some control characters are refused. A quote marks an escaped text.
NEEDS_ESCAPE = r'^$|^"|[\x00-\x1f]'


class Worker:
    """What each task needs. It carries the catalogues, so workers need no shared disk."""

    def __init__(self, command: str, options: dict[str, Any]) -> None:
        if own := options.keys() & {"out", "format", "part", "step"}:
            raise TypeError(f"the result is a data frame, so leave out {', '.join(own)}")
        self.command = command
        self.options = options
        self.catalogues = {
            name: _read_files(Path(options[name])) for name in ("catalogue", "base") if options.get(name)
        }
        # The name in the program's file of each column that it reads.
        self.columns: dict[str, str] = {}
        self.outcome_columns: dict[str, str] = {}
        # Those of them that are written as hex.
        self.binary_columns: set[str] = set()
        self.binary_outcome_columns: set[str] = set()
        # The fields of an archive, whose texts the program must get exactly.
        self.recorded_columns: set[str] = set()
        # The ids that order equal times. Those of an archive get no clean-up.
        self.id_column = "id"
        self.has_session_zone = False
        self.added = pyarrow.schema([])
        self.is_in_order = False
        self.extent = ""

    @contextlib.contextmanager
    def open_folder(self, rows: "Table | None" = None, beside: "Table | None" = None) -> Iterator[Path]:
        """Writes a part. `beside` has its outcomes, and the values of its windows."""
        with tempfile.TemporaryDirectory(prefix="verdict-") as name:
            folder = Path(name)
            for option, files in self.catalogues.items():
                for path, content in files.items():
                    (folder / option / path).parent.mkdir(parents=True, exist_ok=True)
                    (folder / option / path).write_bytes(content)
            (folder / "extents").write_text(self.extent)
            if self.has_session_zone:
                (folder / "session_zone").touch()
            data = _make_csv(rows, self.columns, self.binary_columns, self.recorded_columns)
            (folder / "data").write_bytes(_make_header(self.columns) + data)
            outcomes = _make_csv(_find_outcomes(beside), self.outcome_columns, self.binary_outcome_columns)
            (folder / "outcomes").write_bytes(_make_header(self.outcome_columns) + outcomes)
            with open(folder / "values", "w") as file:
                file.writelines(f"{lines}\n" for lines in _find_values(beside))
            yield folder

    def make_options(self, folder: Path) -> dict[str, Any]:
        names = ["data", *self.catalogues, *(["outcomes"] if self.outcome_columns else [])]
        return {**self.options, **{name: folder / name for name in names}, "part": folder}

    def run(self, folder: Path, step: str | None, is_silent: bool = True, **more: Any) -> Any:
        out = folder / "out" if step else None
        return _program.run(self.command, is_silent=is_silent, step=step, out=out, **self.make_options(folder), **more)

    def split_rows(self, rows: Table, beside: Table) -> Table:
        """Returns what each row reads and adds under each of its keys."""
        rows = rows.sort_by("row")
        with self.open_folder(rows, beside) as folder:
            extent = self.run(folder, "events")
            schema = pyarrow.schema({"at": "int64", "key": "int64", "time": "int64", "payload": "string"})
            work = Table.from_batches(_read_out(folder, schema), schema)
        # As in a file, equal times go by their ids unless all rows are in the order of time.
        if not self.is_in_order:
            work = work.append_column("id", rows[self.id_column].cast("string").take(work["at"]))
        for name in ("part", "row"):
            work = work.append_column(name, rows[name].take(work["at"]))
        summary = Table.from_pylist([{"summary": json.dumps(extent)}], WORK)
        return pyarrow.concat_tables([summary, work.drop_columns("at")], promote_options="permissive")

    def compute_windows(self, batches: Iterable[RecordBatch]) -> Iterator[RecordBatch]:
        """Streams the work of some keys, so that a hot one needs no more memory than any other."""
        with self.open_folder() as folder:
            with open(folder / "work", "wb") as file:
                for batch in batches:
                    for summary in batch["summary"].drop_null().to_pylist():
                        yield RecordBatch.from_pylist([{"summary": summary}], VALUES)
                    work = batch.drop_columns("summary").drop_null()
                    csv.write_csv(work, file, csv.WriteOptions(include_header=False, quoting_style="none"))
            self.run(folder, "windows")
            for batch in _read_out(folder, pyarrow.schema({"part": "int64", "row": "string", "payload": "string"})):
                # Spark moves a few long texts much faster than many short ones.
                lines = compute.binary_join_element_wise(batch["row"], batch["payload"], ",")
                table = pyarrow.table({"part": batch["part"], "line": lines})
                groups = table.group_by("part", use_threads=False).aggregate([("line", "list")])
                columns = [groups["part"], compute.binary_join(groups["line_list"], "\n"), [None] * len(groups)]
                yield from pyarrow.table(columns, schema=VALUES).to_batches()

    def finish_rows(self, rows: Table, beside: Table) -> Table:
        """Returns the rows of the period with their added columns."""
        rows = rows.sort_by("row")
        with self.open_folder(rows, beside) as folder:
            summary = self.run(folder, "rows")
            schema = self.added.insert(0, pyarrow.field("at", "int64"))
            added = Table.from_batches(_read_out(folder, schema), schema)
        columns = [*rows.take(added["at"]).columns, *added.columns[1:]]
        results = pyarrow.table(columns, names=[*rows.column_names, *self.added.names])
        results = results.cast(pyarrow.schema(map(_move_to_utc, results.schema)))
        last = pyarrow.table({"summary": [json.dumps(summary)]})
        return pyarrow.concat_tables([results, last], promote_options="default")

    def export_rows(self, rows: Table, beside: Table) -> Table:
        """Returns the lines that some rows have in the files of their part."""
        outcomes = _find_outcomes(beside.filter(compute.is_in(beside["id"], rows["id"].drop_null())))
        numbers = set(map(str, rows["row"].to_pylist()))
        lines = (line for text in _find_values(beside) for line in text.splitlines())
        files = {
            "data": _make_csv(rows.sort_by("row"), self.columns, self.binary_columns, self.recorded_columns),
            "outcomes": _make_csv(outcomes, self.outcome_columns, self.binary_outcome_columns),
            "values": "".join(f"{line}\n" for line in lines if line.partition(",")[0] in numbers).encode(),
        }
        return pyarrow.table({"name": list(files), "content": list(files.values())})


def describe_order(batches: Iterable[RecordBatch]) -> Iterator[RecordBatch]:
    """Yields the size and the ends of each batch of times, and whether they rise."""
    schema = pyarrow.schema({"rows": "int64", "first": "double", "last": "double", "rises": "bool"})
    for batch in batches:
        run: dict[str, object] = {"rows": len(batch)}
        if times := batch[0].drop_null():
            run |= {"first": times[0].as_py(), "last": times[-1].as_py(), "rises": times.equals(times.sort())}
        yield RecordBatch.from_pylist([run], schema)


def _move_to_utc(field: pyarrow.Field) -> pyarrow.Field:
    """Spark sends times in the session's zone, and takes them back only in UTC."""
    kind = field.type
    if pyarrow.types.is_timestamp(kind) and kind.tz:
        kind = pyarrow.timestamp(kind.unit, "UTC")
    elif pyarrow.types.is_struct(kind):
        kind = pyarrow.struct(map(_move_to_utc, kind))
    elif pyarrow.types.is_map(kind):
        kind = pyarrow.map_(_move_to_utc(kind.key_field), _move_to_utc(kind.item_field))
    elif pyarrow.types.is_list(kind):
        kind = pyarrow.list_(_move_to_utc(kind.value_field))
    return field.with_type(kind)


def _read_files(folder: Path) -> dict[Path, bytes]:
    if not folder.is_dir():
        raise FileNotFoundError(f"{folder} is no folder of a catalogue on the driver")
    paths = []
    for parent, folders, names in os.walk(folder, followlinks=True):
        folders[:] = [name for name in folders if not name.startswith(".")]
        paths += [Path(parent, name) for name in names if not name.startswith(".")]
    return {path.relative_to(folder): path.read_bytes() for path in paths}


def _find_outcomes(beside: "Table | None") -> "Table | None":
    return None if beside is None else beside.filter(beside["row"].is_valid()).sort_by("row")


def _find_values(beside: "Table | None") -> Iterator[str]:
    if beside is not None and "lines" in beside.column_names:
        yield from (lines.as_py() for lines in beside["lines"] if lines.is_valid)


def _make_header(columns: Mapping[str, str]) -> bytes:
    return (",".join('"' + name.replace('"', '""') + '"' for name in columns.values()) + "\n").encode()


def _make_csv(table: "Table | None", columns: Iterable[str], binary: set[str], recorded: Container[str] = ()) -> bytes:
    file = io.BytesIO()
    if table:
        cells = pyarrow.table({name: _make_cells(table[name], name in binary) for name in columns})
        for at, name in enumerate(cells.column_names):
            if name in recorded:
                cells = cells.set_column(at, name, _escape(cells[name].cast("string")))
        csv.write_csv(cells, file, csv.WriteOptions(include_header=False))
    return file.getvalue()


def _escape(texts: Any) -> Any:
    """Writes some texts as JSON strings, for `unescape` in node/tables/src/records.rs."""
    texts = texts.combine_chunks()
    needs_escape = compute.match_substring_regex(texts, NEEDS_ESCAPE).fill_null(False)
    escaped = [json.dumps(text, ensure_ascii=False) for text in texts.filter(needs_escape).to_pylist()]
    return compute.replace_with_mask(texts, needs_escape, pyarrow.array(escaped, "string"))


def _make_cells(column: Any, is_binary: bool) -> Any:
    """Returns texts that the program reads as it reads these types in Parquet."""
    kind = column.type
    if pyarrow.types.is_timestamp(kind):
        texts = column.cast("timestamp[ms]", safe=False).cast("string")
        return compute.binary_join_element_wise(texts, "Z" if kind.tz else "", "")
    if pyarrow.types.is_floating(kind):
        # An exponent would change a key or an id.
        is_small = compute.less(compute.abs(column), WHOLE_FLOAT_MAX)
        is_whole = compute.and_(compute.equal(compute.floor(column), column), is_small)
        return compute.if_else(is_whole, column.cast("int64", safe=False).cast("string"), column.cast("string"))

    spell = functools.partial(to_text, is_binary=is_binary)
    if pyarrow.types.is_nested(kind):
        return [None if cell is None else json.dumps(cell, default=spell) for cell in column.to_pylist()]
    if pyarrow.types.is_binary(kind) or pyarrow.types.is_large_binary(kind):
        return [None if cell is None else spell(cell) for cell in column.to_pylist()]
    return column


def _read_out(folder: Path, schema: pyarrow.Schema) -> Iterator[RecordBatch]:
    if (folder / "out").stat().st_size:
        yield from csv.open_csv(
            folder / "out",
            csv.ReadOptions(column_names=schema.names, use_threads=False, block_size=BLOCK_BYTES),
            csv.ParseOptions(newlines_in_values=True),
            csv.ConvertOptions(
                column_types=schema, null_values=[""], strings_can_be_null=True, quoted_strings_can_be_null=False
            ),
        )
