"""Follows the fields that a release has renamed in the state of an agent, or notices that it cannot (11/E-6613).

Every run of an agent executes the newest code. If a name with a value has gone while another has appeared, the new one
would silently have its default.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import fields, is_dataclass
from functools import lru_cache
from typing import get_args, get_type_hints

from littlehorse._values.classes import aliases_of, attributes_of, declared_fields, former_names
from littlehorse._values.converter.reflection import members_of

Layout = Mapping[str, Collection[str]]
"""The declared fields of some objects, by the dotted paths of these objects."""


class Renamed(ValueError):
    """A release seems to have renamed something whose value a run needs."""


def require_no_rename(owner: str, used: Iterable[str], old: Collection[str], new: Collection[str], remedy: str) -> None:
    """Raises Renamed if a name that has a value may have been renamed."""
    gone = [name for name in used if name in old and name not in new]
    added = [name for name in new if name not in old]
    if gone and added:
        raise Renamed(
            f"A release may have renamed {min(gone)} to {min(added)} in {owner}, which would lose its value. "
            f"{remedy}, and rescue the run"
        )


def require_same_fields(kind: type, used: Iterable[str], old: Collection[str]) -> None:
    """Like `require_no_rename`, for a class whose fields may have aliases."""
    renamed = former_names(kind)
    earlier = [renamed.get(name, name) for name in old]
    remedy = "Give the field its old name as an alias"
    require_no_rename(kind.__name__, used, earlier, declared_fields(kind), remedy)


def layout_of(root: object, paths: Iterable[str]) -> dict[str, list[str]]:
    """Returns the fields of the models and dataclasses through which these paths lead."""
    layout = {}
    for path in paths:
        holder, names = root, path.split(".")
        for depth, name in enumerate(names):
            if name in (declared := declared_fields(type(holder))):
                layout[".".join(names[:depth])] = list(declared)
            holder = _child(holder, name)
    return layout


def present_path(root: object, path: str, layout: Layout) -> str:
    """Returns a recorded path with the names of this release. Raises Renamed."""
    holder, names, present = root, path.split("."), []
    for depth, name in enumerate(names):
        require_same_fields(type(holder), [name], layout.get(".".join(names[:depth]), ()))
        present.append(former_names(type(holder)).get(name, name))
        holder = _child(holder, present[-1])
    return ".".join(present)


def with_present_names(data: object, *annotations: object) -> object:
    """Returns JSON data without the names that dataclasses declare as `formerly`, which Pydantic would ignore."""
    if not isinstance(data, list | dict):
        return data
    members = [member for each in annotations for member in members_of(each)]
    items = [each for member in members for each in get_args(member)]
    if isinstance(data, list):
        return [with_present_names(item, *items) for item in data]
    records = [each for each in members if isinstance(each, type)]
    hints = list(map(_hints_of, records))
    declared = [field for each in records if is_dataclass(each) for field in fields(each)]
    renamed = {old: field.name for field in declared for old in aliases_of(field) if field.name not in data}
    present = {}
    for key, item in data.items():
        name: str = key if any(key in each for each in hints) else renamed.get(key) or key
        present[name] = with_present_names(item, *items, *(each[name] for each in hints if name in each))
    return present


@lru_cache(maxsize=256)
def _hints_of(kind: type) -> Mapping[str, object]:
    try:
        return get_type_hints(kind)
    except NameError:  # a local class, or a name that is imported for type checkers only
        return {name: field.annotation for name, field in declared_fields(kind).items()}


def _child(holder: object, name: str) -> object:
    return (holder if isinstance(holder, dict) else attributes_of(holder)).get(name)
