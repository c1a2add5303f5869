"""Saves a run in its folder, and continues it later."""

import http.client
import os
import pickle
import socket
import subprocess
from pathlib import Path
from typing import Any

from .common import WAIT_SECONDS_MAX
from .quiet import check_quiet
from .schedule import Year

STATE_FILE = "paused.pickle"


class StatePickler(pickle.Pickler):
    def reducer_override(self, value: object) -> Any:
        """Replaces what belongs to this process."""
        if isinstance(value, http.client.HTTPConnection):
            return http.client.HTTPConnection, (value.host, value.port, WAIT_SECONDS_MAX)
        if isinstance(value, socket.socket):
            return socket.create_server, (value.getsockname(),)
        if isinstance(value, subprocess.Popen):
            return type(None), ()
        return NotImplemented


def save(year: Year) -> None:
    cluster = year.cluster
    for node in cluster.nodes:
        node.stop()

    with (cluster.folder / STATE_FILE).open("wb") as file:
        StatePickler(file).dump((year, cluster.clock.now()))


def load(folder: Path, program: Path) -> Year:
    state: tuple[Year, int] = pickle.loads((folder / STATE_FILE).read_bytes())
    year, paused_at = state
    if year.cluster.folder.resolve() != folder.resolve():
        raise ValueError(f"the nodes' settings name {year.cluster.folder}, so move it back")
    year.cluster.program = program

    # The calendar stands still during the pause.
    clock = year.cluster.clock
    clock.stepped_seconds -= (clock.now() - paused_at) // 1_000
    if clock.stepped_seconds < 0:
        raise ValueError(f"the pause was longer than the {year.day} days before it")
    os.truncate(clock.file, clock.stepped_seconds)

    # These are readings of a clock that begins again when the machine does.
    year.firm.changed_at.clear()
    year.progress_at = 0
    return year


def restart(year: Year) -> None:
    # From here on, the nodes are ahead of the saved ledger.
    (year.cluster.folder / STATE_FILE).unlink()

    # The node that stopped last cannot know that a copy of its folder is complete.
    for note in year.cluster.folder.glob("node-*/data/journal/windows.original"):
        note.unlink()

    for node in year.cluster.nodes:
        node.start()
    for node in year.cluster.nodes:
        node.wait_ready()

    check_quiet(year.cluster.nodes)
