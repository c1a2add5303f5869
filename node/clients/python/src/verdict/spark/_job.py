"""The stages of a history on Spark: by id for labels, by key for windows, and by id again for the results.

The user's columns are called c0, c1 and so on in between, so that no name collides or needs quotes.
"""

import itertools
import json
import math
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pyarrow
from pyspark.sql import DataFrame, functions, types
from pyspark.sql.pandas.types import from_arrow_schema

from verdict.spark._archive import RECORD_COLUMN, Archive, ArchiveRows
from verdict.spark._binary import find_binary_columns
from verdict.spark._worker import ROW_COLUMN, VALUES, WORK, Worker, describe_order
from verdict.spark._zone import find_session_zone

PART_ROWS = 200_000
# A smaller part is not worth a task, even on an idle core.
PART_ROWS_MIN = 10_000
# The outcomes that show which column has their values.
SURVEYED_OUTCOMES = 1_000
EXAMPLES_MAX = 5
ARROW_TYPES = {"bool": "bool", "int": "int64", "decimal": "double", "float": "double"}


class Job:
    """A command that has run on all parts. `results` has its rows, and one with a summary for each part."""

    def __init__(
        self,
        command: str,
        data: DataFrame | Archive,
        outcomes: DataFrame | None = None,
        parts: int | None = None,
        **options: Any,
    ) -> None:
        archive = None
        if isinstance(data, Archive):
            archive = ArchiveRows(data, options["flow"])
            options = archive.options | options
            data = archive.outline()

        if not isinstance(data, DataFrame) or not isinstance(outcomes, DataFrame | None):
            raise TypeError("data and outcomes are Spark data frames: verdict.history takes files and pandas")
        if parts is not None and parts < 1:
            raise ValueError("parts is at least 1")
        self.problems: dict[str, Any] = {}
        self.worker = Worker(command, options)
        self._names = data.columns
        if archive is not None:
            # That file describes other files than the archive's.
            for files in self.worker.catalogues.values():
                files.pop(Path("history.yaml"), None)

        plan = self._plan(data, outcomes)
        self.notes: list[str] = []
        if archive is not None:
            data = archive.history(plan["fields"])
            self.notes = archive.notes
            self.worker.recorded_columns = {own for own, name in self.worker.columns.items() if archive.is_field(name)}
            self.worker.id_column = f"c{self._names.index(plan['id'])}" if plan["id"] else "id"
        self.added_names = [_find_free_name(name, self._names) for name, _ in plan["added"]]

        self.worker.binary_columns = _find_binary(data, self.worker.columns)
        rows = _store(_number(data, plan["id"], self.worker.binary_columns, archive is not None))
        count, self.worker.is_in_order = _survey(rows, f"c{self._names.index(plan['time'])}")
        cores = data.sparkSession.sparkContext.defaultParallelism
        self._parts = parts or max(1, math.ceil(count / PART_ROWS), min(cores, count // PART_ROWS_MIN))
        rows = self._assign_parts(rows)
        absent = data.sparkSession.range(0).select()
        outcome_id = plan["outcome_columns"][0]
        beside = absent if outcomes is None else outcomes
        beside = _number(beside, outcome_id, self.worker.binary_outcome_columns, archive is not None)
        self._beside = self._assign_parts(_store(beside))
        self._compute_windows(rows)
        fields = [*rows.schema, *from_arrow_schema(self.worker.added), types.StructField("summary", types.StringType())]
        schema = types.StructType([types.StructField(it.name, it.dataType) for it in fields])
        self.results = _store(self._apply(rows, self.worker.finish_rows, schema))

    def _plan(self, data: DataFrame, outcomes: DataFrame | None) -> Any:
        """Checks the catalogue and the options on the driver, and finds the columns that the program reads."""
        worker = self.worker
        for frame in (data, outcomes):
            if frame is not None and len({*frame.columns, ROW_COLUMN}) <= len(frame.columns):
                raise ValueError(f"each column needs its own name, other than {ROW_COLUMN}: {frame.columns}")
        worker.columns = {**_name_columns(data), "row": ROW_COLUMN}
        surveyed = None
        if outcomes is not None:
            worker.outcome_columns = _name_columns(outcomes)
            worker.binary_outcome_columns = _find_binary(outcomes, worker.outcome_columns)
            surveyed = _number(outcomes.limit(SURVEYED_OUTCOMES), None, set()).toArrow()
        with worker.open_folder(beside=surveyed) as folder:
            self._follow_session_zone(data, worker.run(folder, "plan"))
            plan = worker.run(folder, "plan", is_silent=False)
        worker.columns = {own: name for own, name in worker.columns.items() if name in plan["read"]}
        # No part may guess another column of labels from its few outcomes.
        names = {plan["value"]: "label"} | {name: name for name in (*plan["outcome_columns"], "metric", "value")}
        worker.outcome_columns = {own: names[name] for own, name in worker.outcome_columns.items() if name in names}
        kinds = [ARROW_TYPES.get(kind, "string") for _, kind in plan["added"]]
        worker.added = pyarrow.schema([(f"a{at}", kind) for at, kind in enumerate(kinds)])
        return plan

    def _follow_session_zone(self, data: DataFrame, plan: Any) -> None:
        """Reads texts without a zone as Spark does, unless an option or history.yaml names a zone."""
        if not plan["needs_zone"]:
            return

        zone = find_session_zone(data.sparkSession)
        time_type = data.schema[plan["time"]].dataType
        # These types do not depend on the session, so the result is that of one run on the same file.
        if isinstance(time_type, types.TimestampNTZType | types.DateType):
            if zone != "UTC":
                cause = f"the column {plan['time']} is a {time_type.simpleString()}"
                warnings.warn(f"{cause}, so times without a zone are in UTC, not {zone}: give time_zone", stacklevel=2)
            return

        self.worker.options["time_zone"] = zone
        self.worker.has_session_zone = True
        # Beside instants, the period is that of one run on the same file.
        if isinstance(time_type, types.TimestampType | types.NumericType):
            self.worker.options |= plan["period"]

    def _assign_parts(self, frame: DataFrame) -> DataFrame:
        """Brings the versions of a decision and its outcomes together."""
        name = functions.coalesce("id", functions.col("row").cast("string"))
        return frame.withColumn("part", functions.pmod(functions.xxhash64(name), self._parts))

    def _apply(self, rows: DataFrame, step: Callable[[Any, Any], Any], schema: types.StructType | str) -> DataFrame:
        left, right = (it.repartition(self._parts, "part").groupBy("part") for it in (rows, self._beside))
        # Spark would count `self` among the arguments of a method.
        return left.cogroup(right).applyInArrow(lambda own, beside: step(own, beside), schema)

    def _compute_windows(self, rows: DataFrame) -> None:
        worker = self.worker
        work = self._apply(rows.select("part", "id", *worker.columns), worker.split_rows, from_arrow_schema(WORK))
        work = work.repartition(self._parts, "key")
        work = work.sortWithinPartitions("key", "time", functions.octet_length("id"), "id", "row").drop("id")
        values = _store(work.mapInArrow(lambda batches: worker.compute_windows(batches), from_arrow_schema(VALUES)))
        with worker.open_folder() as folder:
            with open(folder / "extents", "w", encoding="utf-8") as file:
                file.writelines(f"{extent}\n" for extent in _read_summaries(values))
            worker.extent = json.dumps(worker.run(folder, "plan")["extent"])
        self._beside = self._beside.unionByName(values.where("summary IS NULL"), allowMissingColumns=True)

    def read_counts(self) -> Iterator[Any]:
        """Yields the counts of each part, and adds up their problems."""
        for summary in map(json.loads, _read_summaries(self.results)):
            for kind, found in summary["problems"].items():
                known = self.problems.setdefault(kind, {"count": 0, "examples": []})
                known["count"] += found["count"]
                # The lines of a part's file mean nothing to the caller.
                examples = [{name: it[name] for name in ("path", "code", "message")} for it in found["examples"]]
                known["examples"] = [*known["examples"], *examples][:EXAMPLES_MAX]
            yield summary["counts"]
        for kind, known in self.problems.items():
            warnings.warn(f"{known['count']} rows have the problem {kind}: {known['examples'][0]}", stacklevel=2)

    def make_frame(self, report: dict[str, Any]) -> DataFrame:
        rows = self.results.where("summary IS NULL").drop("row", "id", "part", "summary")
        frame = rows.toDF(*self._names, *self.added_names).drop(RECORD_COLUMN)
        vars(frame)["attrs"] = {"report": self.add_notes(report)}
        return frame

    def add_notes(self, report: dict[str, Any]) -> dict[str, Any]:
        return {**report, "notes": [*report.get("notes", []), *self.notes]} if self.notes else report

    def collect_into(self, folder: Path, sample: DataFrame) -> None:
        """Writes some of the results as one part, with their outcomes and windows."""
        rows = sample.select("part", "id", *self.worker.columns)
        pieces = _store(self._apply(rows, self.worker.export_rows, "name string, content binary"))
        for name, content in pieces.toLocalIterator():
            with open(folder / name, "ab") as file:
                file.write(content)


def _name_columns(frame: DataFrame) -> dict[str, str]:
    return {f"c{at}": name for at, name in enumerate(frame.columns)}


def _find_binary(frame: DataFrame, read: dict[str, str]) -> set[str]:
    names = _name_columns(frame)
    binary = find_binary_columns(frame.toDF(*names), names.keys() & read.keys())
    for own in sorted(binary):
        message = f"column `{names[own]}` has bytes that are no text, so all its values are read as hex, such as 0x00ff"
        warnings.warn(f"{message}: if it has texts, decode it to strings", stacklevel=2)
    return binary


def _find_free_name(name: str, taken: list[str]) -> str:
    """Spark does not tell names apart by their case."""
    while name.lower() in map(str.lower, taken):
        name = f"verdict_{name}"
    return name


def _number(frame: DataFrame, id_column: str | None, binary: set[str], is_recorded: bool = False) -> DataFrame:
    """Adds the position of each row, and its id after the clean-up, so that one part has all its spellings."""
    text = functions.lit(None).cast("string")
    if id_column in frame.columns:
        at = frame.columns.index(id_column)
        text = functions.col(f"c{at}")
        if isinstance(frame.schema[at].dataType, types.FractionalType):
            text = text.try_cast("decimal(38,0)")
        elif f"c{at}" in binary:
            text = functions.concat(functions.lit("0x"), functions.lower(functions.hex(text)))
        text = functions.btrim(text.cast("string"), functions.lit(" \t\r\n\xa0"))
        text = functions.when(text.endswith(".0"), functions.regexp_replace(text, r"^(-?\d+)\.0$", "$1")).otherwise(
            text
        )
        # A recorded id can consist of spaces.
        text = text if is_recorded else functions.nullif(text, functions.lit(""))
    return frame.toDF(*_name_columns(frame)).withColumns({"row": functions.monotonically_increasing_id(), "id": text})


def _store(frame: DataFrame) -> DataFrame:
    """Computes a frame once. After a loss, a cache could number the rows anew and mix up their windows."""
    if frame.sparkSession.sparkContext.getCheckpointDir() is None:
        return frame.localCheckpoint()
    # Without the cache, a checkpoint computes its rows twice.
    try:
        return frame.persist().checkpoint()
    finally:
        frame.unpersist()


def _survey(rows: DataFrame, column: str) -> tuple[int, bool]:
    """Returns the number of rows, and whether they are in the order of time."""
    time = functions.col(column)
    if not isinstance(rows.schema[column].dataType, types.NumericType):
        milliseconds = functions.unix_millis(time.try_cast("timestamp"))
        time = functions.coalesce(milliseconds, time.cast("string").try_cast("double"))
    schema = "rows long, first double, last double, rises boolean"
    runs = rows.select(time.cast("double")).mapInArrow(describe_order, schema).collect()
    timed = [run for run in runs if run.first is not None]
    rises = all(run.rises for run in timed) and all(one.last <= other.first for one, other in itertools.pairwise(timed))
    return sum(run.rows for run in runs), bool(timed) and rises


def _read_summaries(frame: DataFrame) -> Iterator[str]:
    """Yields one at a time, because that of a backtest can have megabytes."""
    summaries = _store(frame.where("summary IS NOT NULL").select("summary"))
    return (row.summary for row in summaries.toLocalIterator())
