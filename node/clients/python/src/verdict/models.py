"""The way of a fitted model from a notebook to the cluster."""

import json
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from verdict import _exports, _program
from verdict._clients import Client

if TYPE_CHECKING:
    import pandas

GOLDEN_ROWS_MAX = 1_000


def save(
    model: Any,
    rows: "pandas.DataFrame",
    out: str | os.PathLike[str],
    *,
    labels: Sequence[str] | None = None,
    positive_label: str | None = None,
    version: str | None = None,
) -> dict[str, Any]:
    """Writes the folder of a fitted XGBoost, LightGBM, CatBoost or scikit-learn model.

    `rows` are typical rows as the model takes them. Verdict must reproduce the model's outputs for them, and keeps
    their distribution as the reference for drift. `labels` names the classes in the order of the model's outputs.
    """
    import pandas

    if not isinstance(rows, pandas.DataFrame) or rows.empty:
        raise ValueError("pass sample rows as a data frame, whose columns name the model's inputs")
    model = getattr(model, "best_estimator_", model)
    export = _exports.exporter(model)
    rows = _exports.select_columns(model, rows)
    labels = _exports.class_names(model) if labels is None else labels
    if labels and any("," in label for label in labels):
        raise ValueError("a label has a comma: pass other names as `labels`")
    sample = _golden_sample(rows)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        exported = export(model, sample, folder)
        outputs = exported.outputs.reshape(len(sample), -1)
        names = ["score"] if outputs.shape[1] == 1 else [f"e{at}" for at in range(outputs.shape[1])]
        names = [f"verdict_{name}" if name in sample else name for name in names]
        golden = sample.rename(columns=str).assign(**dict(zip(names, outputs.astype("float64").T, strict=True)))
        golden.to_parquet(folder / "golden.parquet", index=False)
        rows.rename(columns=str).to_parquet(folder / "reference.parquet", index=False)
        (folder / "columns.json").write_text(json.dumps(exported.mapping))
        report = _program.run(
            "model",
            "import",
            str(exported.file),
            out=os.path.abspath(out),
            golden=folder / "golden.parquet",
            reference=folder / "reference.parquet",
            columns=folder / "columns.json",
            labels=",".join(labels) if labels else None,
            positive_label=positive_label,
            model_version=version,
            missing=exported.missing,
        )
    return dict(report)


def push(
    model: Any,
    rows: "pandas.DataFrame",
    *,
    name: str,
    client: Client | None = None,
    why: str | None = None,
    labels: Sequence[str] | None = None,
    positive_label: str | None = None,
    version: str | None = None,
) -> dict[str, Any]:
    """Proves a model as `save` does, and publishes it under a name. Later calls of the client see it."""
    if client is None:
        with Client() as own:
            return push(
                model,
                rows,
                name=name,
                client=own,
                why=why,
                labels=labels,
                positive_label=positive_label,
                version=version,
            )
    with tempfile.TemporaryDirectory() as folder:
        out = Path(folder, "model")
        save(model, rows, out, labels=labels, positive_label=positive_label, version=version)
        # This call moves the client to a node that responds.
        client.request("GET", "/v1/session")
        nodes = client._nodes
        variables = {"VERDICT_URL": nodes.urls[nodes.current], "VERDICT_API_KEY": nodes.api_key}
        pushed = _program.run("model", "push", str(out), variables=variables, name=name, why=why, ca=client._ca)
    client.min_revision = max(client.min_revision, pushed.get("revision") or 0)
    return dict(pushed)


def _golden_sample(rows: "pandas.DataFrame") -> "pandas.DataFrame":
    """Returns rows from the whole table. Conversions fail on missing values and rare categories, so those are in."""
    rows = rows.reset_index(drop=True)
    chosen = set(rows.sample(min(len(rows), GOLDEN_ROWS_MAX), random_state=0).index)
    for _, column in rows.items():
        chosen.update(column.index[column.isna()][:5])
        if column.dtype.kind not in "fiu":
            chosen.update(column.drop_duplicates().index[:100])
    return rows.loc[sorted(chosen)]
