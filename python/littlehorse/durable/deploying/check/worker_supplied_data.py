"""Finds edits of the worker-supplied data that open runs read (03/E-4503).

    PLANS = {"pro": {"cents": 1900, "product": os.environ["PRODUCT"]}}

One value from the environment makes this whole table worker-supplied instead of frozen. If the next release changes the
price, a run that has offered 1900 would charge the new price.

A deployment therefore records digests of the statements that define such data, and of the statements that those
statements use. A later deployment reports a breaking change if a recorded digest is missing from its own source. Each
entry of a table has its own digest, so that a release can still add a plan or a setting. The digests cover only the
source, and never the values in the environment.

The *words* of a workflow are the names that occur in its frozen code. They approximate which fields a run may read.
"""

from __future__ import annotations

import ast
import hashlib
from collections.abc import Iterator, Set
from types import MappingProxyType, SimpleNamespace

from littlehorse._text.class_names import stable_module_name
from littlehorse._values.notes.messages import passed_encoding
from littlehorse.durable.activation.worker_supplied import is_settings_class, local_module_name
from littlehorse.durable.analysis.origins import Origins
from littlehorse.durable.analysis.sources import Project, globals_of
from littlehorse.durable.analysis.trees import path_of, walk
from littlehorse.durable.analysis.variables import Global, is_record_class, variable_at
from littlehorse.durable.compiler.freezing.units import Cells
from littlehorse.durable.deploying.check.findings import Problem
from littlehorse.durable.deploying.check.names import words_in
from littlehorse.durable.format.bundle import LIBRARY_FILE, Bundle
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.format.units import unit_index
from littlehorse.durable.services.copies import members_of

_DATA = (int, float, str, bytes, dict, list, tuple, set, frozenset, MappingProxyType, SimpleNamespace)

_CALLED = " called"
"""The suffix of the path to a function or a class that a statement calls."""

_Part = tuple[str, ast.AST | None]
"""The path to an expression inside a statement, as text, and the expression. Each part gets one digest."""


def record_worker_supplied_data(code: OwnCode, package: str) -> None:
    """Records in a workflow's bundle the digests of the statements that define its worker-supplied data."""
    if not code.variables:
        return
    origins = Origins(Project(package))
    words = _own_words(code.bundle)
    services = {unit.get("service") for unit in code.bundle.code["units"]}
    pending = []
    for entry, (namespace, name) in code.variables.items():
        variable = namespace.holder if isinstance(namespace, Cells) else Global(namespace, name)
        if variable is not None and (entry in services or _is_data(namespace.get(name), words)):
            pending.append(variable)
    recorded: dict[str, list[str]] = {}
    for variable in pending:
        label = f"{stable_module_name(variable.module)}.{variable.name}"
        if label not in recorded:
            source = origins.defining(variable)
            parts = list(_parts_of(source, origins, words))
            recorded[label] = sorted(set(map(_digest, parts)))
            pending += _operands(parts, source, words)
    if defined := {label: digests for label, digests in recorded.items() if digests}:
        code.bundle.lines["live_data"] = defined


def edits_of_worker_supplied_data(stored: Bundle) -> Iterator[Problem]:
    """Yields a problem for each global of which a part has been changed or removed since a version was deployed."""
    recorded = stored.lines.get("live_data", {})
    words = _own_words(stored) if recorded else set()
    for label, digests in recorded.items():
        module, _, name = label.rpartition(".")
        variable = Global(globals_of(local_module_name(module)), name)
        origins = Origins(Project(variable.module.partition(".")[0]))
        present = set(map(_digest, _parts_of(origins.defining(variable), origins, words)))
        if present and not present.issuperset(digests):  # `names.py` reports a missing variable
            text = "the run reads it from its worker, so it would see this edit halfway through"
            advice = "Keep it, and give the edited data a new name; or use --force if open runs should get the edit"
            yield Problem(f"variable {label}", text, advice)


def _is_data(value: object, words: Set[str]) -> bool:
    """Returns whether a value is data, as opposed to code or a client.

    An object of an unknown class counts as data if the workflow's `words` name one of its members.
    """
    cls = type(value)
    if issubclass(cls, _DATA) or is_record_class(cls) or is_settings_class(cls) or is_settings_class(value):
        return True
    return not callable(value) and (passed_encoding(cls) is not None or not words.isdisjoint(members_of(value)))


def _own_words(bundle: Bundle) -> set[str]:
    """Returns the names in the user's part of the frozen code."""
    entries = [entry for entry, lines in bundle.lines["units"].items() if lines["file"] != LIBRARY_FILE]
    return words_in([bundle.code["units"][unit_index(entry)] for entry in entries])


def _parts_of(variable: Global, origins: Origins, words: Set[str]) -> Iterator[_Part]:
    """Yields the parts of the statements that define a global.

    A field of a class counts only if it is among the `words`, which are the names that the workflow's code uses.
    """
    statements = origins.statements(variable)
    if len(statements) > 1 or any(isinstance(node, ast.Assign | ast.AnnAssign) for node in statements):
        yield f"{len(statements)} statements", None  # a further statement may override an entry
    for statement in (*statements, *origins.registrations(variable)):
        match statement:
            case ast.ClassDef(body=body):
                for member in body:
                    match member:
                        case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, value):
                            yield from _split(value, name, words) if value and name in words else ()
            case ast.FunctionDef(body=body):
                # A function that defines workflows is frozen together with those workflows.
                if not any(isinstance(node, ast.AsyncFunctionDef) for node in walk(statement)):
                    # The slice skips a docstring, whose edit changes nothing for a run.
                    for node in body[ast.get_docstring(statement) is not None :]:
                        yield from _split(node, "", words)
            case ast.AsyncFunctionDef() | ast.Import() | ast.ImportFrom():
                continue
            case _:
                yield from _split(statement, "", words)


def _split(node: ast.AST, way: str, words: Set[str]) -> Iterator[_Part]:
    """Yields the parts of a statement or an expression: one for each entry of a dict and each argument of a call."""
    match node:
        case (
            ast.Assign([ast.Name()], value) | ast.AnnAssign(value=ast.expr() as value) | ast.Return(ast.expr() as value)
        ):
            yield from _split(value, way, words)
        case ast.Dict(keys, values) if None not in keys:
            for key, value in zip(keys, values, strict=True):
                yield from _split(value, f"{way}[{_outline(key)}]", words)
        case ast.Call(callee, arguments, keywords):
            # A new keyword changes what a run reads only if its code names that field.
            yield f"{way}{len(arguments)}{sorted(words & {str(keyword.arg) for keyword in keywords})}{_CALLED}", callee
            for name, value in (*enumerate(arguments), *((keyword.arg, keyword.value) for keyword in keywords)):
                yield from _split(value, f"{way}({name})", words)
        case _:
            yield way, node


def _operands(parts: list[_Part], user: Global, words: Set[str]) -> Iterator[Global]:
    """Yields the data that some parts read, and the functions and classes that they call."""
    for way, tree in parts:
        nodes = walk(tree) if tree is not None else []
        callees = {node.func for node in nodes if isinstance(node, ast.Call)}
        for node in nodes:
            if path := path_of(node):
                variable, rest = variable_at(user.namespace, path)
                is_called = node in callees or (node is tree and way.endswith(_CALLED))
                if is_called or rest or _is_data(variable.value, words):
                    yield variable


def _outline(node: object) -> object:
    """Returns a tree without what differs between the releases of Python."""
    if isinstance(node, ast.AST):
        fields = [(name, _outline(value)) for name, value in ast.iter_fields(node) if value is not None and value != []]
        return type(node).__name__, fields
    return list(map(_outline, node)) if isinstance(node, list) else node


def _digest(part: _Part) -> str:
    way, node = part
    return hashlib.sha256(ascii([way, _outline(node)]).encode()).hexdigest()[:12]
