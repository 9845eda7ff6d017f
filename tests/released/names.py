"""Lists the names on which users rely: the Python SDK, `lh`, settings, RPCs, routes, metrics, `make` targets.

`python -m tests.released.names` prints the list of this build; `names.txt` has that of the newest release. A line has a
kind, a name, and as JSON the properties that must not change.
"""

import argparse
import importlib
import inspect
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import count
from pathlib import Path
from typing import Any
from unittest import mock

from littlehorse import _core, config
from littlehorse._cli.data_files import doctor
from littlehorse._cli.main import build_parser
from littlehorse._server.monitoring.metrics import METRICS
from littlehorse._server.settings.config import parser as server_parser
from littlehorse._web.api.application import OPERATIONS
from tests.contract.dump_signatures import MODULES, attributes, parameters

RELEASED = Path(__file__).with_name("names.txt")
ROOT = Path(__file__).resolve().parents[2]
# Makefile targets that these pages mention are public, and stay so.
PAGES = ("README.md", "CONTRIBUTING.md")
# Public modules that the published SDK lacks.
OWN_MODULES = (
    "littlehorse.client",
    "littlehorse.durable",
    "littlehorse.outbox",
    "littlehorse.outbox.sqlalchemy",
    "littlehorse.agents",
    "littlehorse.langgraph",
    "littlehorse.openai_agents",
    "littlehorse.pydantic_ai",
    "littlehorse.testing",
    "littlehorse.django",
    "littlehorse.django.testing",
)
# Modules that have other names besides their public ones.
SINGLE_NAMES = {
    "littlehorse.logs": ["TaskFields"],
    "littlehorse.testing.plugin": ["lh_server", "lh_server_of_session", "world"],
}
# These can be imported only in a Django project, so their classes are read from the source.
PROJECT_MODULES = ("littlehorse.django.models", "littlehorse.django.task_backend")
_MAKE = re.compile(r"\bmake ([a-z][a-z-]+)")
# The text of a function has its address, which differs between processes.
_FUNCTION_DEFAULT = re.compile(r"<function \S+ at 0x[0-9a-f]+>")

Names = dict[str, Any]


class _ParserFound(Exception):
    """Stops a parser before it parses a command line."""


def names() -> Names:
    """Returns all names with their definitions, sorted."""
    found = dict(_of_python())
    found |= {f"import {module}.{name}": None for module in PROJECT_MODULES for name in _classes_in(module)}
    found |= _of_command("lh", build_parser())
    found |= _of_command("lh server start", server_parser("lh server start"))
    found |= _of_command("lh doctor", _doctor_parser())
    found |= {f"rpc {name}": None for name, kind in _core.routes() if kind != "unimplemented"}
    found |= {f"route {operation.method} {operation.path}": None for operation in OPERATIONS}
    found |= {f"metric {name}": None for name in METRICS}
    values = [value for value in vars(config).values() if isinstance(value, str)]
    settings = [value for value in values if value.startswith(config.PREFIXES)]
    found |= {f"setting {name}": None for name in settings if name not in config.PREFIXES}
    definition = {name for page in PAGES for name in _MAKE.findall((ROOT / page).read_text())}
    definition |= {name.removeprefix("make ") for name in read(RELEASED) if name.startswith("make ")}
    found |= {f"make {name}": None for name in make_targets() & definition}
    return dict(sorted(found.items()))


def make_targets() -> set[str]:
    """Returns all targets of the Makefile."""
    return set(re.findall(r"^([a-z][a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))


def _classes_in(module: str) -> list[str]:
    """Returns the public classes of a module without importing it."""
    source = ROOT.joinpath("python", *module.split(".")).with_suffix(".py").read_text()
    return re.findall(r"^class ([A-Z]\w*)", source, re.MULTILINE)


def _of_python() -> Iterator[tuple[str, Any]]:
    """Yields the names of the SDK: importable names, and the signatures of functions, classes and methods."""
    public: dict[str, Any] = {}
    for module in (*MODULES, *OWN_MODULES, *SINGLE_NAMES):
        found = vars(importlib.import_module(module))
        for name in SINGLE_NAMES.get(module) or found.get("__all__", found):
            value = getattr(importlib.import_module(module), name)
            home = str(getattr(value, "__module__", None) or type(value).__module__)
            is_constant = home.endswith("enum_type_wrapper") or (home == "builtins" and not inspect.isclass(value))
            is_own = home.startswith("littlehorse") or (home.endswith("_pb2") and not home.startswith("google"))
            is_incidental = inspect.ismodule(value) and "__all__" not in found
            if name[0] == "_" or name == "TYPE_CHECKING" or is_incidental or not (is_own or is_constant):
                continue
            yield f"import {module}.{name}", None
            is_defined = home.startswith(module) or (module in OWN_MODULES and home.startswith("littlehorse"))
            if is_defined and module != "littlehorse.model" and callable(value):
                public[f"{module}.{name}"] = value
    classes = {value for value in public.values() if inspect.isclass(value)}
    for path, value in public.items():
        yield _function(path, value)
        if inspect.isclass(value):
            yield from _of_class(path, value, [base for base in value.__mro__[1:] if base in classes])


def _function(path: str, function: Any) -> tuple[str, Any]:
    """Returns a function's name with its parameters."""
    kind = "coroutine" if inspect.iscoroutinefunction(function) else "function"
    return f"{kind} {path}", json.loads(_FUNCTION_DEFAULT.sub("<function>", json.dumps(parameters(function))))


def _of_class(path: str, kind: type, bases: Sequence[type]) -> Iterator[tuple[str, Any]]:
    """Yields the bases and members of a class, except members inherited from a base that is listed itself."""
    names = [base.__name__ for base in kind.__mro__]
    settable = [name for name, member in vars(kind).items() if isinstance(member, property) and member.fset]
    yield f"class {path}", {"bases": names, "attributes": attributes(kind) + settable}
    for name in (name for name in dir(kind) if not name.startswith("_")):
        member = getattr(kind, name)
        if any(name in vars(base) for base in kind.__mro__ if base.__module__.startswith(("django.", "unittest."))):
            continue
        if any(getattr(base, name, None) == member for base in bases):
            continue
        yield _function(f"{path}.{name}", member) if callable(member) else (f"attribute {path}.{name}", None)


def _of_command(path: str, parser: argparse.ArgumentParser) -> Names:
    """Returns a command with its arguments and flags, and its subcommands."""
    found: Names = {f"command {path}": None}
    positions = count(1)
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, below in action.choices.items():
                found |= _of_command(f"{path} {name}", below)
        elif not isinstance(action, argparse._HelpAction):
            definition = {
                "takes": _plain(action.nargs),
                "choices": None if action.choices is None else sorted(map(str, action.choices)),
                "default": _plain(action.default),
                "required": action.required,
            }
            if action.option_strings:
                found |= {f"flag {path} {name}": definition for name in action.option_strings}
            else:
                found[f"argument {path} {next(positions)}"] = definition
    return found


def _plain(value: Any) -> Any:
    """Converts a default to JSON types."""
    return value if value is None or isinstance(value, bool | int | float | str | list) else str(value)


def _doctor_parser() -> argparse.ArgumentParser:
    """Returns the parser that `lh doctor` creates."""
    found: list[argparse.ArgumentParser] = []

    def catch(parser: argparse.ArgumentParser, _arguments: Sequence[str]) -> None:
        found.append(parser)
        raise _ParserFound

    with mock.patch.object(argparse.ArgumentParser, "parse_args", catch):
        try:
            doctor.main([])
        except _ParserFound:
            return found[0]
    raise AssertionError("lh doctor reads no command line")


def read(path: Path) -> Names:
    """Reads a list from a file."""
    lines = (line.partition(" = ") for line in path.read_text(encoding="utf-8").splitlines())
    return {name: json.loads(definition) if definition else None for name, _, definition in lines}


def written(found: Mapping[str, Any]) -> str:
    """Formats a list as text, one name a line."""
    return "".join(
        f"{name}{'' if definition is None else ' = ' + json.dumps(definition)}\n" for name, definition in found.items()
    )


if __name__ == "__main__":
    print(written(names()), end="")
