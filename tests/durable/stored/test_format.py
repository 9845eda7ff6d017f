"""`durable/format` declares what is stored, and what frozen code calls: nothing less, and nothing that is gone."""

import ast
import importlib
import inspect
import json
import re
import types
import typing
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import get_args

import pytest

from littlehorse.durable import format, library
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.durable.format import host, rows
from littlehorse.durable.format.bundle import Bundle, Code, Lines
from littlehorse.durable.format.nodes import WAIT, NodeKind
from littlehorse.durable.format.notes import Notes
from littlehorse.durable.format.trees import tree_of
from littlehorse.durable.machine import operations, runtime
from littlehorse.durable.machine.scope import Host
from littlehorse.durable.state.table import Table
from littlehorse.model import VariableValue
from tests.durable import shortcut_programs
from tests.durable.compiler.projects import PROJECTS, imported, write
from tests.durable.simulated.runs import SimulatedRun
from tests.durable.simulated.workers import Mode
from tests.released.resumable import holding
from tests.released.resumable.archives import CONTENTS

RELEASED = json.loads(CONTENTS.read_text())
UNRELEASED = ("Binding", "Deviation", "SigningCall", "Watch")
"""The classes of the machine that no release has stored yet."""
PAGE = Path(format.__file__).with_name("README.md").read_text()
RECURSIVE = dict.fromkeys(("Part", "Outline", "TreeData", "_Field"), object)
LIBRARY = list(Path(library.__file__).parent.rglob("*.py"))


def mismatches(value: object, annotation: object, path: str) -> Iterator[str]:
    """Yields the paths at which JSON data does not have a type. It does not follow recursive aliases."""
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if annotation is object or isinstance(annotation, (str, typing.ForwardRef)):
        return
    if origin in (typing.Union, types.UnionType):
        yield from min((list(mismatches(value, member, path)) for member in arguments), key=len)
    elif origin is typing.Literal:
        yield from [] if value in arguments else [path]
    elif typing.is_typeddict(annotation) and isinstance(value, dict):
        fields = typing.get_type_hints(annotation, localns=RECURSIVE, include_extras=True)
        for name in fields.keys() | value.keys():
            is_optional = typing.get_origin(fields.get(name)) is typing.NotRequired
            if name in value and name in fields:
                field = typing.get_args(fields[name])[0] if is_optional else fields[name]
                yield from mismatches(value[name], field, f"{path}.{name}")
            elif name in value or (annotation.__total__ and not is_optional):
                yield f"{path}.{name}"
    elif origin is dict and isinstance(value, dict):
        for key, item in value.items():
            yield from mismatches(item, arguments[1], f"{path}.{key}")
    elif origin in (list, Sequence) and isinstance(value, list):
        for item in value:
            yield from mismatches(item, arguments[0], f"{path}[]")
    elif origin is tuple and isinstance(value, list) and len(value) == len(arguments):
        for index, item in enumerate(value):
            yield from mismatches(item, arguments[index], f"{path}[{index}]")
    elif type(value) is not annotation:
        yield path


def stored_bundles(*definitions: object) -> list[Bundle]:
    deployment = Deployment(definitions)
    deployment.task_functions()  # adds the lines of a deployment
    return [Bundle.from_bytes(bundle.to_bytes()) for bundle in deployment.bundles.values()]


def test_bundles_have_their_declared_types(tmp_path: Path) -> None:
    bundles = stored_bundles(holding.objects, holding.awaitables, shortcut_programs.pricing, shortcut_programs.chain)
    bundles += stored_bundles(shortcut_programs.far_gather, shortcut_programs.hiding)
    for name in ("models", "decorators and closures", "registries", "secrets", "a table of methods"):
        write(PROJECTS[name], tmp_path / name)
        with imported(tmp_path / name) as flows:
            bundles += stored_bundles(flows.main)
    found = {path for bundle in bundles for path in mismatches(bundle.code, Code, "code")}
    found |= {path for bundle in bundles for path in mismatches(bundle.lines, Lines, "lines")}
    assert found == set()
    kinds = {unit["kind"] for bundle in bundles for unit in bundle.code["units"]}
    assert kinds == {"import", "live", "value", "generic", "member", "decorated", "function", "class", "type"}
    assert set(mismatches({**bundles[0].code, "main": 0, "more": 1}, Code, "code")) == {"code.main", "code.more"}


def stored_attributes(cls: type) -> set[str]:
    """Returns the slots of a class, or else the attributes that its constructor assigns."""
    if not cls.__dictoffset__:
        return {name for base in cls.__mro__ for name in vars(base).get("__slots__", ())}
    nodes = ast.walk(ast.parse(inspect.cleandoc("\n" + inspect.getsource(cls.__init__))))
    return {node.attr for node in nodes if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)}


@pytest.mark.parametrize("name", rows.ATTRIBUTES)
def test_the_classes_of_the_machine_have_their_declared_attributes(name: str) -> None:
    assert stored_attributes(getattr(runtime, name)) == set(rows.ATTRIBUTES[name])


def test_everything_that_released_runs_have_is_declared() -> None:
    attributes = {name.removeprefix("rt:"): set(names) for name, names in RELEASED["attributes"].items()}
    assert attributes.pop("Copy") - rows.ADDED_ATTRIBUTES.keys() == {"status"}  # that of the task's object
    assert attributes == {name: set(names) for name, names in rows.ATTRIBUTES.items() if name not in UNRELEASED}
    assert set(RELEASED["tags"]) <= {*rows.TAGS, rows.PATCH}
    assert set(RELEASED["notes"]) <= Notes.__annotations__.keys()
    assert all(name.startswith(tuple(rows.NAME_PREFIXES)) for name in RELEASED["names"])


def test_the_state_has_an_encoding_for_exactly_the_declared_tags() -> None:
    assert {*Table().shapes_by_tag, "lost"} == rows.TAGS.keys()


def members(protocol: type) -> set[str]:
    return {name for name in (*vars(protocol), *protocol.__annotations__) if not name.startswith("_")}


def test_the_machine_has_what_frozen_code_calls() -> None:
    assert sorted(name for names in host.RUNTIME.values() for name in names) == sorted(runtime.__all__)
    for protocol, cls in (
        (host.FrozenFrame, runtime.Coroutine),
        (host.FrozenFuture, runtime.Future),
        (host.FrozenTask, runtime.Task),
        (host.FrozenHandle, runtime.Handle),
        (host.FrozenLoop, runtime.Loop),
        (host.FrozenHost, Host),
    ):
        assert members(protocol) <= {*dir(cls), *vars(cls).get("__annotations__", ())}, cls
        for name in members(protocol) & vars(protocol).keys():
            declared = inspect.signature(getattr(protocol, name)).parameters
            assert list(inspect.signature(getattr(cls, name)).parameters)[: len(declared)] == list(declared), name
    for module, names in host.IMPORTED.items():
        assert set(names) <= vars(importlib.import_module(module)).keys()


def test_the_library_calls_only_what_is_declared() -> None:
    text = "\n".join(path.read_text() for path in LIBRARY)
    assert set(re.findall(r"\bscope\.(\w+)", text)) == members(host.FrozenScope)
    assert set(re.findall(r"\bscope\.host\.(\w+)", text)) == members(host.FrozenHost)
    assert set(re.findall(r"\bscope\.loop\.(\w+)", text)) - {"call_soon", "create_future"} == members(host.FrozenLoop)
    imports = (node for path in LIBRARY for node in ast.walk(ast.parse(path.read_text())))
    own = [node for node in imports if isinstance(node, ast.ImportFrom) and str(node.module).startswith("littlehorse")]
    outside = [node for node in own if not re.search(r"\.library\.|\.runtime$", str(node.module))]
    imported = {(node.module, alias.name) for node in outside for alias in node.names}
    assert imported == {(module, name) for module, names in host.IMPORTED.items() for name in names}
    assert [name for name in host.LIBRARY_NAMES if not re.search(rf"\b{name}\b", text)] == []


def is_excerpt(shown: object, whole: object) -> bool:
    """Returns whether JSON data is other data without some keys."""
    if isinstance(shown, dict) and isinstance(whole, dict):
        return all(key in whole and is_excerpt(item, whole[key]) for key, item in shown.items())
    if isinstance(shown, list) and isinstance(whole, list):
        return len(shown) == len(whole) and all(map(is_excerpt, shown, whole))
    return shown == whole


def without_numbers(row: list[object]) -> set[str]:
    """Returns the neighbouring parts of a row. The numbers of rows are no part of the format."""
    parts = ["row" if isinstance(part, list) and isinstance(part[0], int) else json.dumps(part) for part in row]
    return {parts[0], *map("".join, zip(parts[2::2], parts[3::2], strict=False))}


def test_the_page_shows_what_its_workflow_becomes(tmp_path: Path) -> None:
    source, blocks = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)
    code, shown_rows = map(json.loads, re.findall(r"```json\n(.*?)```", PAGE, re.DOTALL))
    write(f"@task\nasync def charge(cents: int) -> str: return f'receipt {{cents}}'\n{source}", tmp_path)
    with imported(tmp_path) as flows:
        (bundle,) = stored_bundles(flows.checkout)
        run = SimulatedRun(flows.checkout, Mode.RELOADED)
        assert run.run({"cents": VariableValue(int=100)}).str == "Receipt 119"
    tree = tree_of(bundle.code["units"][0]["tree"], iter(bundle.lines["units"]["u:0"]["lines"]))
    assert ast.unparse(tree) == ast.unparse(ast.parse(blocks))
    code["namespaces"][0]["module"] = "flows"
    assert is_excerpt(code, bundle.code)
    _, stored_rows = json.loads(run.fleet.changes[0].rows[1:])
    stored = [without_numbers(row) for row in stored_rows.values()]
    assert [row for row in shown_rows.values() if not any(without_numbers(row) <= parts for parts in stored)] == []


def test_the_machine_has_the_declared_kinds_of_operations() -> None:
    """`library/` takes them from `operations.py`, and frozen code has their values."""
    declared = {kind.upper(): kind for kind in get_args(NodeKind) if kind != WAIT}
    assert {name: vars(operations).get(name) for name in declared} == declared
