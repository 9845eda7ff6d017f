"""Finds out from frozen code whether a run can pass a record on with the fields that its class lacks (03/E-7620)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.units import unit_entry

_INSPECTING = frozenset(("vars", "__dict__"))
"""The names by which code would see the hidden attribute with those fields."""

_DISMANTLING = frozenset((
    "__replace__", "asdict", "astuple", "dump_json", "dump_python", "fields", "model_dump", "model_dump_json",
))  # fmt: skip
"""The functions and methods that turn a record into other data."""

_CREATING = frozenset(("__class__", "cls", "type"))
"""The names by which code creates a record without naming its class."""

type _Node = dict[str, Any]


def reads_attributes(bundle: Bundle) -> bool:
    """Returns whether the code may look at all attributes of an object, so that a record must not get further ones."""
    return any(_name_of(node) in _INSPECTING for _, node in _nodes_of(bundle))


def dumps_records(bundle: Bundle) -> bool:
    """Returns whether the code may turn a record into other data, which then lacks the unknown fields."""
    return reads_attributes(bundle) or any(_is_dump(node) for _, node in _nodes_of(bundle))


def keeps_fields(bundle: Bundle, classes: Mapping[str, Collection[str]]) -> bool:
    """Returns whether the records of some classes, given with their fields, keep their unknown fields in this code.

    That is not so if a class has no room for them, or if the code may build such a record from the parts of another.
    """
    units: list[Any] = bundle.code["units"]
    frozen = {
        unit_entry(index): name
        for index, unit in enumerate(units)
        if unit["kind"] == "class" and (name := unit.get("qualname", "").rpartition(".")[2]) in classes
    }
    if set(frozen.values()) != classes.keys() or reads_attributes(bundle):
        return False
    bindings = (binding for namespace in bundle.code["namespaces"] for binding in namespace["names"].items())
    creators = {*classes, *(name for name, entry in bindings if entry in frozen)}
    fields = {field for names in classes.values() for field in names}
    return not any(
        (entry in frozen and _declares_slots(node)) or _may_rebuild(node, creators, fields)
        for entry, node in _nodes_of(bundle)
    )


def _declares_slots(node: _Node) -> bool:
    return node.get("arg") == "slots" or node.get("id") == "__slots__"


def _is_dump(node: _Node) -> bool:
    parts = [*_nodes_in(node["func"]), *node.get("args", ())] if node.get("") == "Call" else ()
    return not _DISMANTLING.isdisjoint(map(_name_of, parts))


def _may_rebuild(node: _Node, creators: set[str], fields: set[str]) -> bool:
    """Returns whether a node is a call that takes a record apart, or gives the fields of a record to a class."""
    if node.get("") != "Call":
        return False
    callee = set(map(_name_of, _nodes_in(node["func"])))
    arguments = list(_nodes_in([node.get("args"), node.get("keywords")]))
    if _is_dump(node):
        return True
    unpacks = any(part.get("") == "Starred" or (part.get("") == "keyword" and "arg" not in part) for part in arguments)
    reads_field = any(part.get("attr") in fields for part in arguments)
    return not callee.isdisjoint(creators | _CREATING) and (unpacks or reads_field)


def _name_of(node: _Node) -> object:
    return node.get("id") or node.get("attr")


def _nodes_of(bundle: Bundle) -> Iterator[tuple[str, _Node]]:
    """Yields the nodes of the user's code, each with the entry of its unit."""
    unit: Any
    for index, unit in enumerate(bundle.code["units"]):
        if "tree" in unit and not bundle.code["namespaces"][unit["namespace"]]["module"].startswith("littlehorse."):
            yield from ((unit_entry(index), node) for node in _nodes_in(unit["tree"]))


def _nodes_in(tree: object) -> Iterator[_Node]:
    pending = [tree]
    while pending:
        if isinstance(part := pending.pop(), dict):
            yield part
            pending += part.values()
        elif isinstance(part, list):
            pending += part
