"""No public name of a release has gone from the installed packages. New names pass."""

import gzip
import os
from pathlib import Path

import pytest
from conftest import ROOT
from names import list_names


@pytest.mark.parametrize("release", ["c3f7ba82", "38e8aa1b"])
def test_no_name_of_a_release_has_gone(release):
    found = list_names(Path(os.environ["CLIENTS_JS"], "node_modules/verdict-client/dist/index.d.ts"))
    with gzip.open(ROOT / f"tests/fixtures/{release}/clients.txt.gz", "rt") as file:
        recorded = set(file.read().splitlines())
    assert {"python verdict.Client.decide(fallback)", "typescript Client.decide(2).fallback"} <= recorded
    assert sorted(recorded - found) == []
