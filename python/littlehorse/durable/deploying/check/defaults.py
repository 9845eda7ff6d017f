"""Proves from its source that a task leaves a new field of its result at the default (03/E-1390).

A run that does not know the field then loses nothing. Whatever is not understood counts as setting the field.
"""

from __future__ import annotations

import ast
import dataclasses
import inspect
import json
from collections.abc import Collection, Iterable
from typing import Any

from littlehorse.durable.compiler.freezing.sources import Project, attribute
from littlehorse.durable.compiler.syntax.trees import path_of
from littlehorse.values.converter.json_schema import OWN_DEFAULTS, UNCHECKED, Schema
from littlehorse.values.schemas import record_schema_of

Path = tuple[str, ...]

_HOOKS = ("__new__", "__init__", "__post_init__", "model_post_init", "__setattr__", "__getattribute__")
_READERS = (print, len, str, repr, bool, isinstance, dataclasses.asdict)
"""Functions that neither change their arguments nor return a part of them."""


def _fields(cls: Any) -> Collection[str]:
    return [*getattr(cls, "__pydantic_fields__", ()), *getattr(cls, "__dataclass_fields__", ())]


def _is_plain(cls: type, project: Project) -> bool:
    """Returns whether no code of the user runs when an instance is made."""
    hooks: Iterable[Any] = (vars(each).get(name) for each in cls.__mro__ for name in _HOOKS)
    written = (it for it in hooks if project.has_function(it) and not it.__code__.co_filename.startswith("<"))
    return not any(written) and not record_schema_of(cls).keys() & {OWN_DEFAULTS, UNCHECKED}


def _contains_itself(schema: Schema) -> bool:
    left = {name: json.dumps(each) for name, each in schema.get("$defs", {}).items()}
    while leaves := [name for name, text in left.items() if not any(f'/{it}"' in text for it in left)]:
        left = {name: text for name, text in left.items() if name not in leaves}
    return bool(left)


def keeps_default(task: Any, path: Path, defaulted: Collection[Path], classes: Iterable[type]) -> bool:
    """Returns True only if a field in the result of a task always has the default that all `classes` give it.

    `defaulted` are the paths in the inputs at which a run sends nothing.
    """
    function = getattr(task.function, "__func__", task.function)
    project = Project(str(function.__module__).partition(".")[0])
    found = project.function_source(function) if project.has_function(function) else None
    if found is None or _contains_itself(task.schemas()["result"]):
        return False
    records = [each for each in classes if _fields(each)]
    owners = (record_schema_of(each) for each in records if path[-1] in _fields(each))
    defaults = {repr(each.get("properties", {}).get(path[-1], {}).get("default", ...)) for each in owners}
    if len(defaults) != 1 or repr(...) in defaults:
        return False
    plain = [each for each in records if _is_plain(each, project)]
    proof = _Proof(found[1], function, plain, defaulted)
    returned = (it.value for it in ast.walk(found[1]) if isinstance(it, ast.Return) and it.value)
    if not all(proof.holds(each, path) for each in returned):
        return False
    if any(each not in plain and proof.steps & set(_fields(each)) for each in records):
        return False
    harmless = {name for each in records for name in _fields(each)} - proof.steps
    harmless -= {name for each in records for name in dir(each) if name not in _fields(each)}
    return proof.is_confined(harmless, "" if defaults.pop()[0] in "[{" else path[-1])


class _Proof:
    """Follows the values that a function returns back to its parameters and to calls of `classes`."""

    def __init__(self, tree: Any, function: Any, classes: list[type], defaulted: Collection[Path]) -> None:
        self._tree, self._globals, self._classes, self._defaulted = tree, function.__globals__, classes, defaulted
        self._parents = {child: node for node in ast.walk(tree) for child in ast.iter_child_nodes(node)}
        self._names = [it for it in self._parents if isinstance(it, ast.Name)]
        self._parameters = {it.arg for it in self._parents if isinstance(it, ast.arg)}
        self._locals = {*function.__code__.co_freevars, *self._parameters}
        self._locals |= {it.id for it in self._names if not isinstance(it.ctx, ast.Load)}
        self._followed: set[ast.Name] = set()
        self._assumed: set[tuple[str, Path]] = set()
        self.steps: set[str] = set()
        """The names in all paths so far."""

    def _callee(self, node: ast.Call) -> Any:
        first, *rest = path_of(node.func) or ("",)
        found = None if first in self._locals else self._globals.get(first, __builtins__.get(first))  # type: ignore[attr-defined]
        return attribute(found, *rest)

    def holds(self, node: Any, path: Path) -> bool:
        """Returns whether the value of an expression has the default at a path, or has nothing there."""
        self.steps.update(path)
        match node:
            case _ if not path or len(path) > len(self._parents):
                return False
            case ast.Constant(None):
                return True
            case ast.Name():
                self._followed.add(node)
                return self._holds_in_variable(node.id, path)
            case ast.Attribute():
                return self.holds(node.value, (node.attr, *path))
            case ast.IfExp():
                return self.holds(node.body, path) and self.holds(node.orelse, path)
            case ast.List() | ast.Tuple():
                items = (it for at, it in enumerate(node.elts) if path[0] in ("*", str(at)))
                is_spread = any(isinstance(it, ast.Starred) for it in node.elts)
                return not is_spread and all(self.holds(it, path[1:]) for it in items)
            case ast.ListComp() if path[0] == "*":
                return self.holds(node.elt, path[1:])
        return isinstance(node, ast.Call) and self._holds_in_call(node, path)

    def _holds_in_variable(self, name: str, path: Path) -> bool:
        if (name, path) in self._assumed:
            return True
        self._assumed.add((name, path))
        stores = [self._parents[it] for it in self._names if it.id == name and not isinstance(it.ctx, ast.Load)]
        for each in stores:
            if isinstance(each, (ast.For, ast.comprehension)):
                is_kept = self.holds(each.iter, ("*", *path))
            else:
                is_single = isinstance(each, ast.AnnAssign) or (isinstance(each, ast.Assign) and not each.targets[1:])
                is_kept = is_single and self.holds(vars(each)["value"], path)
            if not is_kept:
                return False
        if name in self._parameters:
            return (name, *path) in self._defaulted
        return bool(stores) and name not in self._globals

    def _holds_in_call(self, node: ast.Call, path: Path) -> bool:
        callee, given = self._callee(node), {it.arg: it.value for it in node.keywords}
        if None in given or any(isinstance(it, ast.Starred) for it in node.args):
            return False
        original: ast.AST | None = None
        if callee is dataclasses.replace and node.args:
            original = node.args[0]
        elif isinstance(node.func, ast.Attribute) and node.func.attr == "model_copy" and not node.args:
            original, update = node.func.value, given.get("update", ast.Dict([], []))
            if not (isinstance(update, ast.Dict) and all(isinstance(it, ast.Constant) for it in update.keys)):
                return False
            given = {vars(key)["value"]: it for key, it in zip(update.keys, update.values, strict=True)}
        elif any(callee is each for each in self._classes):
            names = inspect.signature(callee).parameters
            given |= zip(names, node.args, strict=False)
            if not {path[0], *given} <= names.keys() & _fields(callee):
                return False
        else:
            return False
        self._followed.update([original] if isinstance(original, ast.Name) else [])
        if path[0] in given:
            return self.holds(given[path[0]], path[1:])
        return self.holds(original, path) if original else not path[1:]

    def is_confined(self, other_fields: set[str], readable: str) -> bool:
        """Returns whether nothing else can change the values that were followed."""
        held = {name for name, _ in self._assumed}
        for node in self._parents:
            binds = {getattr(node, each, None) for each in ("name", "asname", "rest")}
            if binds & held or isinstance(node, (ast.Lambda, ast.FunctionDef, ast.AsyncFunctionDef, ast.Global)):
                return False
        for node in (it for it in self._names if it.id in held and isinstance(it.ctx, ast.Load)):
            match self._parents[node]:
                case _ if node in self._followed:
                    continue
                case ast.Attribute(_, name, ctx) if name in other_fields or (name, type(ctx)) == (readable, ast.Load):
                    continue
                case ast.FormattedValue() | ast.Compare() | ast.If():
                    continue
                case ast.Call() as call if any(self._callee(call) is each for each in _READERS):
                    continue
            return False
        return True
