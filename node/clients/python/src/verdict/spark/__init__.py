"""Features, backtests and training on a history in Spark data frames, with the values of one run.

The driver and each worker need this package with its extra `spark`, and the wheel verdict-node.
"""

import json
import os
from typing import Any

try:
    from pyspark.sql import DataFrame, functions
except ImportError as error:
    raise ImportError("verdict.spark needs the extra `spark` of the package verdict-client") from error

from verdict import _program
from verdict.spark._archive import Archive
from verdict.spark._job import Job

__all__ = ["Archive", "backtest", "features", "train"]

# The options of `train` that `features` has too.
HISTORY_OPTIONS = {
    *("outcomes", "parts", "id", "time", "label", "label_time", "outcome", "since", "until"),
    *("decimal", "date_order", "time_zone", "time_unit", "time_origin"),
}
DRAWS = 1 << 40


def features(data: DataFrame | Archive, *, catalogue: str | os.PathLike[str], flow: str, **options: Any) -> DataFrame:
    """Returns each row with the windows, features and label that it had. `attrs["report"]` has the counts.

    Options are those of `verdict features`. `outcomes` is a data frame, and `parts` overrides the number of parts.
    """
    job = Job("features", data, catalogue=catalogue, flow=flow, **options)
    return job.make_frame(_count_rows(job))


def backtest(
    data: DataFrame | Archive, *, catalogue: str | os.PathLike[str], flow: str, html: object = None, **options: Any
) -> DataFrame:
    """Returns each row with its outcome under a catalogue. `attrs["report"]` has the report on all rows.

    Options are those of `verdict backtest`, with `outcomes` and `parts` as in `features`.
    """
    job = Job("backtest", data, catalogue=catalogue, flow=flow, **options)
    with job.worker.open_folder() as folder:
        with open(folder / "counts", "w", encoding="utf-8") as file:
            file.writelines(f"{counts}\n" for counts in job.read_counts())
        report = job.worker.run(folder, None, html=html)
    return job.make_frame({**report, "problems": job.problems})


def train(
    data: DataFrame | Archive,
    *,
    catalogue: str | os.PathLike[str],
    flow: str,
    out: str | os.PathLike[str],
    rows_max: int = 1_000_000,
    seed: int = 1,
    **options: Any,
) -> dict[str, Any]:
    """Trains on all positives and a weighted sample of the negatives, with the windows of the whole history.

    Only the sample reaches the driver. Options and report are those of `verdict train`.
    """
    shared = {name: options.pop(name) for name in HISTORY_OPTIONS & options.keys()}
    job = Job("features", data, catalogue=catalogue, flow=flow, **shared)
    counts = _count_rows(job)
    positives, negatives = counts["positives"], counts["negatives"]
    if not positives or not negatives:
        raise ValueError(f"a training needs mature rows of both labels, and the history has {json.dumps(counts)}")
    if positives + negatives > rows_max and positives > rows_max // 2:
        raise ValueError(
            f"a training holds at most {rows_max} rows (rows_max), and {positives} positives take over half of them: "
            "raise it, or give a shorter period"
        )
    label = functions.col(job.worker.added.names[-1])
    draw = functions.xxhash64(functions.coalesce("id", functions.col("row").cast("string")), functions.lit(seed))
    is_drawn = functions.pmod(draw, DRAWS) < DRAWS * (rows_max - positives) / negatives
    sample = job.results.where((label == 1) | ((label == 0) & is_drawn))
    weight = negatives / max(1, sample.count() - positives)
    with job.worker.open_folder() as folder:
        job.collect_into(folder, sample)
        options |= job.worker.make_options(folder) | {"catalogue": catalogue, "out": out}
        report = _program.run("train", history=True, rows_max=rows_max, seed=seed, negative_weight=weight, **options)
    return job.add_notes({**report, "whole_history": counts})


def _count_rows(job: Job) -> dict[str, Any]:
    sums = dict.fromkeys(["rows", "positives", "negatives", "immature", "unlabelled", "not_warm"], 0)
    warm_from = None
    for counts in job.read_counts():
        sums = {name: count + counts[name] for name, count in sums.items()}
        warm_from = warm_from or counts["warm_from"]
    return {**sums, "warm_from": warm_from, "columns": job.added_names, "problems": job.problems}
