"""Prints the public names of both client libraries, one in each line.

Usage: names.py INDEX

INDEX is `index.ts` or `index.d.ts` of the client for TypeScript. The client for Python is the one that Python imports.
"""

import ast
import importlib
import importlib.util
import inspect
import pkgutil
import subprocess
import sys
import typing
from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import verdict

PROTOCOL_METHODS = {"__init__", "__enter__", "__exit__", "__aenter__", "__aexit__"}


def list_parameters(path: str, function: Callable[..., Any]) -> Iterator[str]:
    """A caller depends on the name of a parameter, on its position, and on whether it is optional."""
    parameters = [it for it in inspect.signature(function).parameters.values() if it.name != "self"]
    for position, parameter in enumerate(parameters):
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            yield f"{path}({parameter.kind.description})"
            continue
        yield f"{path}({parameter.name})"
        if parameter.kind != parameter.KEYWORD_ONLY:
            yield f"{path}({parameter.name}) at {position}"
        if parameter.default is not parameter.empty:
            yield f"{path}({parameter.name}) is optional"


def list_class(path: str, kind: type) -> Iterator[str]:
    if typing.is_typeddict(kind):
        yield from (f"{path}.{field}" for field in kind.__annotations__)
        return
    for base in kind.__mro__:
        if not base.__module__.startswith("verdict"):
            continue
        if issubclass(base, Exception):
            yield f"{path} is a {base.__name__}"
        for name, value in vars(base).items():
            is_private = name.startswith("_") and name not in PROTOCOL_METHODS
            if not is_private and inspect.getattr_static(kind, name) is value:
                # The decorator `operation` keeps its function in `steps`.
                yield from list_value(f"{path}.{name}", getattr(value, "steps", value))


def list_value(path: str, value: object) -> Iterator[str]:
    yield path
    if inspect.isfunction(value):
        yield from list_parameters(path, value)
    elif inspect.isclass(value) and value.__module__.startswith("verdict"):
        yield from list_class(path, value)


def list_defined(module: ModuleType) -> Iterator[str]:
    """Returns the functions, classes and types that a module defines, and none that it imports."""
    for statement in ast.parse(inspect.getsource(module)).body:
        match statement:
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
                yield name
            case ast.AnnAssign(ast.Name(name)) | ast.Assign([ast.Name(name)], ast.Call(ast.Name("TypedDict"))):
                yield name


def list_python() -> Iterator[str]:
    for name in verdict.__all__:
        yield from list_value(f"verdict.{name}", getattr(verdict, name))
    for found in pkgutil.iter_modules(verdict.__path__):
        # pyspark is too large for this check, and no release has had that module.
        if found.name.startswith("_") or (found.name == "spark" and importlib.util.find_spec("pyspark") is None):
            continue
        module = importlib.import_module(f"verdict.{found.name}")
        for name in list_defined(module):
            if not name.startswith("_"):
                yield from list_value(f"{module.__name__}.{name}", getattr(module, name))


def list_names(index: Path) -> set[str]:
    typescript = subprocess.check_output(["node", Path(__file__).with_suffix(".mjs"), index], text=True)
    return {f"python {name}" for name in list_python()} | {f"typescript {name}" for name in typescript.splitlines()}


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    print(*sorted(list_names(Path(sys.argv[1]))), sep="\n")
