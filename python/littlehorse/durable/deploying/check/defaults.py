"""Proves from its source that a task leaves a new field of its result at the default (03/E-1390).

An open run drops the fields that its frozen classes lack. That is a breaking change if the run passes the value on to a
function that reads the new field, but not if the field has its default anyway. The proof is conservative: any code that
this module does not understand counts as setting the field.

    async def charge(order: Order) -> Receipt:
        receipt = Receipt(number=order.id)      # keeps the default of the new field `note`,
        send(receipt)                           # but `send` might set it, so this line defeats the proof
        return receipt

The proof has two parts. `holds` follows each returned value back to the calls that create it. `is_confined` then checks
that the variables which it has passed are not used in any way that could change their values.
"""

from __future__ import annotations

import ast
import builtins
import dataclasses
import inspect
import json
from collections.abc import Collection, Iterable
from types import FunctionType

from littlehorse._values.converter.json_schema import OWN_DEFAULTS, UNCHECKED, Schema
from littlehorse._values.schemas import record_schema_of
from littlehorse.durable.analysis.names import Function
from littlehorse.durable.analysis.sources import Project, attribute
from littlehorse.durable.analysis.trees import path_of
from littlehorse.durable.definitions import AnyTask

Path = tuple[str, ...]
"""The path to a field. Its steps are field names, tuple indexes and ANY_ITEM."""

ANY_ITEM = "*"

_HOOKS = ("__new__", "__init__", "__post_init__", "model_post_init", "__setattr__", "__getattribute__")
_READERS = (print, len, str, repr, bool, isinstance, dataclasses.asdict)
"""Functions that neither change their arguments nor return a part of them."""


def _fields(cls: type) -> set[str]:
    return {*getattr(cls, "__pydantic_fields__", ()), *getattr(cls, "__dataclass_fields__", ())}


def _is_plain(cls: type, project: Project) -> bool:
    """Returns whether no code of the user runs when an instance is made."""
    hooks = [vars(owner)[name] for owner in cls.__mro__ for name in _HOOKS if name in vars(owner)]
    for hook in filter(project.has_function, hooks):
        is_generated = hook.__code__.co_filename.startswith("<")
        if not is_generated:
            return False
    return not record_schema_of(cls).keys() & {OWN_DEFAULTS, UNCHECKED}


def _contains_itself(schema: Schema) -> bool:
    """Returns whether a schema is recursive.

    Definitions that refer to no other definition are removed repeatedly. Whatever remains leads into a cycle.
    """
    left = {name: json.dumps(definition) for name, definition in schema.get("$defs", {}).items()}
    while leaves := [name for name, text in left.items() if not any(f'/{other}"' in text for other in left)]:
        left = {name: text for name, text in left.items() if name not in leaves}
    return bool(left)


def _common_default(field: str, records: Iterable[type]) -> tuple[object] | None:
    """Returns the default that a field has in all records with such a field; None if they have no common default.

    The default is JSON data in a tuple of one item, because it may itself be None.
    """
    owners = [record_schema_of(record) for record in records if field in _fields(record)]
    schemas = [owner.get("properties", {}).get(field, {}) for owner in owners]
    if not schemas or not all("default" in schema for schema in schemas):
        return None
    if len({repr(schema["default"]) for schema in schemas}) > 1:  # 1, 1.0 and True are different defaults
        return None
    return (schemas[0]["default"],)


def keeps_default(task: AnyTask, path: Path, defaulted: Collection[Path], classes: Iterable[type]) -> bool:
    """Returns True only if the field at `path` in a task's result is certain to have its default.

    `defaulted` has the paths of the input fields that the run does not send, which therefore have their defaults.
    `classes` are the classes of the program. All those with a field of this name must give it the same default.
    """
    function = getattr(task.function, "__func__", task.function)
    project = Project(str(function.__module__).partition(".")[0])
    if not (isinstance(function, FunctionType) and project.has_function(function)):
        return False
    source = project.function_source(function)
    if source is None or _contains_itself(task.schemas()["result"]):
        return False
    records = [cls for cls in classes if _fields(cls)]
    default = _common_default(path[-1], records)
    if default is None:
        return False
    plain = [record for record in records if _is_plain(record, project)]
    proof = _Proof(source.tree, function, plain, defaulted)
    returned = [node.value for node in ast.walk(source.tree) if isinstance(node, ast.Return) and node.value]
    if not all(proof.holds(value, path) for value in returned):
        return False
    if any(proof.steps & _fields(record) for record in records if record not in plain):
        return False
    fields = {name for record in records for name in _fields(record)}
    other_attributes = {name for record in records for name in dir(record) if name not in _fields(record)}
    is_mutable = isinstance(default[0], (list, dict))
    return proof.is_confined(fields - proof.steps - other_attributes, readable=None if is_mutable else path[-1])


class _Proof:
    """Follows the values that a function returns back to its parameters and to calls of `classes`."""

    def __init__(
        self, tree: Function, function: FunctionType, classes: list[type], defaulted: Collection[Path]
    ) -> None:
        self._globals = function.__globals__
        self._classes = classes
        self._defaulted = defaulted
        self._parents = {child: node for node in ast.walk(tree) for child in ast.iter_child_nodes(node)}
        names = [node for node in self._parents if isinstance(node, ast.Name)]
        self._reads = [name for name in names if isinstance(name.ctx, ast.Load)]
        self._stores = [name for name in names if not isinstance(name.ctx, ast.Load)]
        self._parameters = {node.arg for node in self._parents if isinstance(node, ast.arg)}
        self._locals = {*function.__code__.co_freevars, *self._parameters, *(name.id for name in self._stores)}
        self._followed: set[ast.Name] = set()
        self._assumed: set[tuple[str, Path]] = set()
        """The variables and paths whose proofs have begun. They count as proven, which ends cycles."""
        self.steps: set[str] = set()
        """The field names in all paths that have been followed so far."""

    def _callee(self, call: ast.Call) -> object:
        first, *attributes = path_of(call.func) or ("",)
        found = None if first in self._locals else self._globals.get(first, vars(builtins).get(first))
        return attribute(found, *attributes)

    def holds(self, node: ast.expr | None, path: Path) -> bool:
        """Returns whether the value of an expression is certain to have the default at `path`, or nothing there."""
        self.steps.update(path)
        is_endless = len(path) > len(self._parents)  # as in a loop with `node = node.next`
        if not path or is_endless:
            return False
        match node:
            case ast.Constant(None):
                return True
            case ast.Name():
                self._followed.add(node)
                return self._holds_in_variable(node.id, path)
            case ast.Attribute():
                return self.holds(node.value, (node.attr, *path))
            case ast.IfExp():
                return self.holds(node.body, path) and self.holds(node.orelse, path)
            case ast.List(items) | ast.Tuple(items) if not _has_star(items):
                chosen = [item for index, item in enumerate(items) if path[0] in (ANY_ITEM, str(index))]
                return all(self.holds(item, path[1:]) for item in chosen)
            case ast.ListComp() if path[0] == ANY_ITEM:
                return self.holds(node.elt, path[1:])
            case ast.Call():
                return self._holds_in_call(node, path)
        return False

    def _holds_in_variable(self, name: str, path: Path) -> bool:
        if (name, path) in self._assumed:
            return True
        self._assumed.add((name, path))
        assignments = [self._parents[store] for store in self._stores if store.id == name]
        if not all(self._holds_in_assignment(assignment, path) for assignment in assignments):
            return False
        if name in self._parameters:
            return (name, *path) in self._defaulted
        return bool(assignments) and name not in self._globals

    def _holds_in_assignment(self, node: ast.AST, path: Path) -> bool:
        match node:
            case ast.For() | ast.comprehension():
                return self.holds(node.iter, (ANY_ITEM, *path))
            case ast.AnnAssign(value=value) | ast.Assign([_], value):
                return self.holds(value, path)
        return False

    def _holds_in_call(self, call: ast.Call, path: Path) -> bool:
        """Does the work of `holds` for `Record(...)`, `replace(record, ...)` and `record.model_copy(update={...})`."""
        callee = self._callee(call)
        given: dict[object, ast.expr] = {keyword.arg: keyword.value for keyword in call.keywords}
        if None in given or _has_star(call.args):
            return False
        original: ast.expr | None = None
        if callee is dataclasses.replace and call.args:
            original = call.args[0]
        elif isinstance(call.func, ast.Attribute) and call.func.attr == "model_copy" and not call.args:
            original = call.func.value
            updated = _items_of_display(given.get("update", ast.Dict([], [])))
            if updated is None:
                return False
            given = updated
        elif isinstance(callee, type) and callee in self._classes:
            parameters = inspect.signature(callee).parameters
            given.update(zip(parameters, call.args, strict=False))
            if not {path[0], *given} <= parameters.keys() & _fields(callee):
                return False
        else:
            return False
        if isinstance(original, ast.Name):
            self._followed.add(original)
        if path[0] in given:
            return self.holds(given[path[0]], path[1:])
        if original is not None:
            return self.holds(original, path)
        # The constructor was not given this field, so it has its default. Nothing is known about that default's parts.
        return len(path) == 1

    def is_confined(self, other_fields: set[str], readable: str | None) -> bool:
        """Returns whether no other code can change the values that `holds` has followed.

        The function may use the `other_fields` of these values in any way, and may read the field `readable`.
        """
        variables = {name for name, _ in self._assumed}
        for node in self._parents:
            if isinstance(node, (Function, ast.Global)):
                return False
            bound_without_name_node = {getattr(node, field, None) for field in ("name", "asname", "rest")}
            if bound_without_name_node & variables:
                return False
        uses = [name for name in self._reads if name.id in variables and name not in self._followed]
        return all(self._is_harmless(self._parents[name], other_fields, readable) for name in uses)

    def _is_harmless(self, use: ast.AST, other_fields: set[str], readable: str | None) -> bool:
        match use:
            case ast.Attribute():
                return use.attr in other_fields or (use.attr == readable and isinstance(use.ctx, ast.Load))
            case ast.Call():
                return any(self._callee(use) is reader for reader in _READERS)
        return isinstance(use, (ast.FormattedValue, ast.Compare, ast.If))


def _has_star(items: Iterable[ast.expr]) -> bool:
    return any(isinstance(item, ast.Starred) for item in items)


def _items_of_display(node: ast.expr) -> dict[object, ast.expr] | None:
    """Returns the values of a dict display by their constant keys; None for any other expression."""
    if not isinstance(node, ast.Dict):
        return None
    items: dict[object, ast.expr] = {}
    for key, value in zip(node.keys, node.values, strict=True):
        if not isinstance(key, ast.Constant):
            return None
        items[key.value] = value
    return items
