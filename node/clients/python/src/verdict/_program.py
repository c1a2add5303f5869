"""Calls of the program `verdict`, which converts models and reads histories."""

import datetime
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from typing import Any

from verdict._json import time_text
from verdict.errors import ProgramFailed


def run(*words: str, variables: Mapping[str, str] | None = None, is_silent: bool = False, **options: object) -> Any:
    """Returns the JSON of a command. `time_zone="UTC"` becomes `--time-zone=UTC`."""
    # A notebook's environment is often not on its path.
    program = shutil.which("verdict", path=os.path.dirname(sys.executable)) or shutil.which("verdict")
    if program is None:
        raise ProgramFailed("this needs the program `verdict`: install its wheel verdict-node, or put it on the path")
    command = [program, "--json", *words]
    for name, value in options.items():
        if value is not None and value is not False:
            text = time_text(value) if isinstance(value, datetime.date) else value
            command.append(f"--{name.replace('_', '-')}" + ("" if value is True else f"={text}"))
    # Its warnings and its progress go to the caller's terminal.
    stderr = subprocess.PIPE if is_silent else None
    variables = {**os.environ, **(variables or {})}
    done = subprocess.run(command, env=variables, stdout=subprocess.PIPE, stderr=stderr, text=True)
    if done.returncode != 0:
        cause = done.stdout.strip() or done.stderr or f"exit status {done.returncode}"
        raise ProgramFailed(f"`verdict {words[0]}` failed: {cause}")
    return json.loads(done.stdout)
