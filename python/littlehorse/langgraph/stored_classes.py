"""Notes the fields of the classes whose objects a graph has stored, so that a rename is noticed (11/E-6613).

LangGraph passes the stored fields to the constructor of the present class, and Pydantic ignores an unknown one.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import is_dataclass
from enum import Enum
from typing import Any, get_args, get_type_hints, is_typeddict

from pydantic import BaseModel

from littlehorse._values.classes import declared_fields
from littlehorse.agents.journal import Journal
from littlehorse.agents.recorded_values import _class_named
from littlehorse.agents.renamed_fields import require_no_rename, require_same_fields

_PREFIX = "class/"

LANGCHAIN_PACKAGES = ("langchain", "langchain_anthropic", "langchain_core", "langchain_openai", "langgraph")
"""The packages whose classes and middleware are known. They read what their earlier releases have stored."""


def note_class(journal: Journal, module: str, name: str) -> None:
    """Notes the fields of a class, and of the classes in these fields."""
    if module.partition(".")[0] in LANGCHAIN_PACKAGES:
        return
    for kind in classes_in([_class_named(f"{module}:{name}")]):
        key = f"{_PREFIX}{kind.__module__}:{kind.__name__}"
        record = {"names": list(declared_fields(kind))}
        is_own = kind.__module__.partition(".")[0] not in LANGCHAIN_PACKAGES
        if is_own and record["names"] and journal.records.get(key) != record:
            journal.note(key, record)


def require_same_classes(journal: Journal) -> None:
    """Raises Renamed if a release may have renamed a field of a noted class."""
    if not journal.has_paths:  # 11/E-6614
        return
    for key, record in journal.records.items():
        if key.startswith(_PREFIX) and (kind := _class_named(key.removeprefix(_PREFIX))):
            names = record["names"]
            if issubclass(kind, BaseModel):
                require_same_fields(kind, names, names)
            else:  # LangGraph does not know `formerly`
                require_no_rename(kind.__name__, names, names, declared_fields(kind), "Declare the old field again")


def classes_in(annotations: Iterable[Any]) -> list[type]:
    """Returns the models, dataclasses, named tuples and enumerations that annotations name, also in their fields."""
    found: list[type] = []
    pending = list(annotations)
    while pending:
        each = pending.pop()
        pending += get_args(each)
        if not isinstance(each, type) or each in found:
            continue
        if issubclass(each, BaseModel):
            found.append(each)
            pending += [field.annotation for field in each.model_fields.values()]
        elif is_dataclass(each) or is_typeddict(each) or issubclass(each, tuple | Enum | dict):
            found += [each] if each.__module__ != "builtins" else []
            with suppress(NameError, AttributeError, TypeError):  # an annotation that only type checkers can read
                pending += get_type_hints(each).values()
    return found
