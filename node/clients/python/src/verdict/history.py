"""Features and backtests of a table of past decisions. They need the program `verdict`, and no node."""

import os
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from verdict import _program

if TYPE_CHECKING:
    import pandas

Table: TypeAlias = "pandas.DataFrame | str | os.PathLike[str]"


def features(data: Table, *, catalogue: str | os.PathLike[str], flow: str, **options: object) -> "pandas.DataFrame":
    """Returns each row with the windows, features and label that it had. Options are those of `verdict features`."""
    return _run("features", data=data, catalogue=catalogue, flow=flow, **options)


def backtest(data: Table, *, catalogue: str | os.PathLike[str], flow: str, **options: object) -> "pandas.DataFrame":
    """Returns each row with its outcome under a catalogue. Options are those of `verdict backtest`."""
    return _run("backtest", data=data, catalogue=catalogue, flow=flow, **options)


def _run(command: str, **options: object) -> "pandas.DataFrame":
    import pandas

    with tempfile.TemporaryDirectory() as folder:
        for name, value in options.items():
            if isinstance(value, pandas.DataFrame):
                options[name] = path = Path(folder, f"{name}.parquet")
                value.to_parquet(path, index=False)
        report = _program.run(command, variables=None, is_silent=False, **options, out=Path(folder, "out.parquet"))
        frame = pandas.read_parquet(Path(folder, "out.parquet"))
    frame.attrs["report"] = report
    return frame
