"""The archive's tables as a history. Each row carries what a record of an export has beside its fields."""

import datetime
import warnings
from dataclasses import KW_ONLY, dataclass
from typing import Any

from pyspark.errors import AnalysisException
from pyspark.sql import Column, DataFrame, SparkSession, functions

RECORD_COLUMN = "verdict:record"
# With a stated schema, the columns of `archive.backtest_columns` are null in files that lack them.
DECISIONS = """decision_id string, request_id string, as_of timestamp, test boolean, outcome string,
    shadow_outcome string, imported boolean, control_weight double, input string, erased boolean,
    pseudonyms string, windows string, window_ids array<string>, day date"""
OUTCOMES = """decision_id string, received_at timestamp, observed_at timestamp, metric string, value double,
    text string, flow string, day date"""
# What a flow can need of a field, from the least to the most.
NEEDS = ["nothing", "presence", "key", "value"]
ANY_PSEUDONYM = str(10**18)
SETTING_ADVICE = "set archive.backtest_columns = true on all nodes, and wait until they have written their tables again"


@dataclass(frozen=True)
class Archive:
    """A cluster's archive, which `features`, `backtest` and `train` take in place of a data frame.

    `url` is the setting `archive.url` as Spark spells it. Days before `first_day` are not read.
    The nodes need the setting `archive.backtest_columns`.
    `values` has `request_id` or `decision_id`, and the sensitive fields whose content the flow reads.
    """

    session: SparkSession
    url: str
    _: KW_ONLY
    first_day: str | datetime.date | None = None
    values: DataFrame | None = None


class ArchiveRows:
    """The decisions of one flow, without tests and erased ones."""

    def __init__(self, archive: Archive, flow: str) -> None:
        self._archive = archive
        self.notes: list[str] = []

        decisions = self._read(f"decisions/flow={flow}", DECISIONS)
        if decisions is None:
            raise FileNotFoundError(f"{archive.url} has no folder parquet/decisions/flow={flow}")
        decisions = decisions.where("NOT test")
        counts = decisions.selectExpr("count_if(erased)", "count_if(erased IS NULL)").collect()[0]
        erased, self._without_columns = counts
        if erased:
            self.notes.append(f"Decisions of erased units, which are left out: {erased}.")

        maps = {name: functions.from_json(name, "map<string,string>") for name in ("input", "pseudonyms")}
        self._rows = decisions.where("erased IS NOT TRUE").withColumns(maps)
        self._given = self._join_values()

        names = self._rows.selectExpr("explode(concat(map_keys(input), coalesce(map_keys(pseudonyms), array())))")
        self._fields = sorted({row[0] for row in names.distinct().collect()} | self._given.keys())
        if not self._fields and not self._without_columns:
            raise ValueError(f"the archive has no decision of the flow {flow} in these days")

        columns = {"id": "decision_id", "time": "as_of", "outcome": "recorded_outcome"}
        self.options = {option: self._avoid_fields(name) for option, name in columns.items()}
        self.options |= {"decimal": "point", "time_zone": "UTC"}

    def is_field(self, name: str) -> bool:
        return name in self._fields

    def _avoid_fields(self, name: str) -> str:
        return f"verdict_{name}" if name in self._fields else name

    def _read(self, folder: str, schema: str) -> DataFrame | None:
        reader = self._archive.session.read.schema(schema)
        try:
            table = reader.parquet(f"{self._archive.url}/parquet/{folder}", pathGlobFilter="*.parquet")
        except AnalysisException as error:
            if error.getCondition() == "PATH_NOT_FOUND":
                return None
            raise

        first_day = self._archive.first_day
        return table if first_day is None else table.where(table.day >= functions.lit(first_day))

    def _join_values(self) -> dict[str, Column]:
        """Adds the caller's values to the rows, and returns the column of each field."""
        values = self._archive.values
        if values is None:
            return {}

        ids = [name for name in ("decision_id", "request_id") if name in values.columns]
        if not ids:
            raise ValueError(f"values needs a column decision_id or request_id, and has {values.columns}")

        names = {name: f"given{at}" for at, name in enumerate(values.columns)}
        values = values.toDF(*names.values()).withColumn("is_given", functions.lit(True))
        self._rows = self._rows.join(values, self._rows[ids[0]] == values[names[ids[0]]].cast("string"), "left")
        return {name: functions.col(own) for name, own in names.items() if name not in ids}

    def outline(self) -> DataFrame:
        """Returns a frame with the columns of the history, from which the program tells its needs."""
        return self._select(self._rows, dict.fromkeys([*self._fields, RECORD_COLUMN], functions.lit("")))

    def history(self, sides: list[dict[str, Any]]) -> DataFrame:
        """Returns the rows for the needs of the candidate and the base, or refuses what the archive cannot give."""
        needs: dict[str, str] = {}
        for side in sides:
            for name, field in side.items():
                needs[name] = max(needs.get(name, "nothing"), field["need"], key=NEEDS.index)
        sensitive = {name for side in sides for name, field in side.items() if field["sensitive"]}
        self._check(needs, sensitive)

        cells = {name: self._make_cell(name, needs.get(name, "nothing")) for name in self._fields}
        return self._select(self._join_outcomes(), cells | {RECORD_COLUMN: _make_record()})

    def _select(self, rows: DataFrame, cells: dict[str, Column]) -> DataFrame:
        own = ["decision_id", "request_id", "as_of"]
        names = [*map(self._avoid_fields, own), self.options["outcome"], *cells]
        return rows.select(*own, "outcome", *cells.values()).toDF(*names)

    def _make_cell(self, name: str, need: str) -> Column:
        if name in self._given:
            was_sent = _open_value(name).isNotNull() | _is_hidden(name)
            return functions.when(was_sent | functions.isnull("pseudonyms"), self._given[name])
        if need == "key":
            return functions.coalesce(_open_value(name), _pseudonym(name))
        if need == "presence":
            return functions.when(_is_hidden(name), ANY_PSEUDONYM).otherwise(_open_value(name))
        return _open_value(name)

    def _lacks(self, name: str, need: str, is_sensitive: bool) -> Column:
        # Without the setting, the files do not even say which sensitive fields a request had.
        is_unknown = functions.isnull("pseudonyms") & _open_value(name).isNull() & functions.lit(is_sensitive)
        if name in self._given:
            is_unknown &= functions.isnull("is_given")

        was_sent = _open_value(name).isNotNull() | _is_hidden(name)
        return is_unknown | (was_sent & self._make_cell(name, need).isNull())

    def _check(self, needs: dict[str, str], sensitive: set[str]) -> None:
        counters = []
        for name, need in needs.items():
            kinds = [self._lacks(name, need, name in sensitive), _is_hidden(name), _open_value(name).isNotNull()]
            counters.append(functions.array(*map(functions.count_if, kinds)))
        counts = self._rows.agg(*counters).collect()[0] if counters else ()

        faults = []
        without_value = []
        for (name, need), (lacking, hidden, in_the_open) in zip(needs.items(), counts, strict=True):
            has_pseudonyms = need == "key" and hidden and name not in self._given
            if lacking and need != "nothing":
                faults.append(f"the flow needs the {need} of `{name}`, which {lacking} decisions lack")
            elif has_pseudonyms and in_the_open:
                faults.append(f"the key `{name}` is open in {in_the_open} decisions, and a pseudonym in {hidden}")
            elif lacking or (hidden and name not in self._given):
                # The needs do not cover flags, which can choose by any field.
                without_value.append(name)

        if faults:
            advice = "give these fields in Archive(values=...), or begin at a later first_day"
            if self._without_columns:
                faults.append(f"{self._without_columns} decisions were archived without pseudonyms")
                advice = f"{SETTING_ADVICE}, or {advice}"
            raise ValueError(f"the archive has no sensitive values, and {'; '.join(faults)}: {advice}")

        if self._without_columns:
            self._warn(
                f"Decisions that were archived without their windows: {self._without_columns}. "
                "Spark computes windows from the rows, which lack imported events and include erased units: "
                f"{SETTING_ADVICE}."
            )
        if without_value:
            self._warn(
                f"These fields are pseudonyms or have no value: {', '.join(without_value)}. "
                "A flag, experiment or snooze that chooses by one of them chooses other units than the nodes did: "
                "give that field in Archive(values=...)."
            )

    def _warn(self, note: str) -> None:
        """Puts the warning into the report too, because Python shows it only once."""
        self.notes.append(note)
        warnings.warn(note, stacklevel=2)

    def _join_outcomes(self) -> DataFrame:
        # An outcome is in `flow=_none` if another journal has its decision, so this reads all flows.
        outcomes = self._read("outcomes", OUTCOMES)
        if outcomes is None:
            return self._rows.withColumn("observed", functions.lit(None).cast("string"))
        if of_units := outcomes.where("decision_id IS NULL").count():
            self._warn(f"Outcomes of any flow that name only a unit, and so label no decision here: {of_units}.")

        def to_json(value: str) -> Column:
            outcome = functions.expr(f"named_struct('metric', metric, 'at', observed_at, 'value', {value})")
            return functions.to_json(outcome, {"timeZone": "UTC"})

        text = functions.when(functions.isnull("text"), to_json("value")).otherwise(to_json("text"))
        in_order = functions.sort_array(functions.collect_list(functions.struct("received_at", text.alias("json"))))
        groups = outcomes.where("decision_id IS NOT NULL").groupBy("decision_id")
        observed = groups.agg(functions.array_join(in_order["json"], ",").alias("observed"))
        return self._rows.join(observed, "decision_id", "left")


def _open_value(name: str) -> Column:
    return functions.try_element_at("input", functions.lit(name))


def _pseudonym(name: str) -> Column:
    return functions.try_element_at("pseudonyms", functions.lit(name))


def _is_hidden(name: str) -> Column:
    return functions.map_contains_key("pseudonyms", name)


def _make_record() -> Column:
    """Returns the JSON of `attachment_of` in node/history/src/export.rs."""
    # An imported payment had the outcome of its file, whatever the flow says.
    rest = functions.expr(
        """to_json(named_struct('is_complete', true, 'window_ids', window_ids, 'control_percent', 100 / control_weight,
        'shadow_outcome', if(imported, null, shadow_outcome)))"""
    )
    observed = functions.coalesce("observed", functions.lit(""))
    windows = functions.coalesce("windows", functions.lit("null"))
    without_brace = functions.substr(rest, functions.lit(2))
    return functions.format_string('{"observed":[%s],"windows":%s,%s', observed, windows, without_brace)
