"""Declares the units of a bundle: one for each object outside the workflow function that frozen code can reach.

    RATE = 19                   {"kind": "value", "rows": [["list", 19]]}
    from math import ceil       {"kind": "import", "module": "math", "path": "ceil"}
    client = Client()           {"kind": "live", "module": "shop", "name": "client"}
    def fee(cents): ...         {"kind": "function", "name": "fee", "namespace": 0, "tree": {...}, ...}

A worker builds the object of each unit when it loads a version (`activation/entries.py`).
"""

from typing import Literal, NotRequired, TypedDict, final

from littlehorse.durable.format.rows import ConstantRows
from littlehorse.durable.format.trees import TreeData

Entry = str
"""The name by which code and rows refer to an object: `u:N` for a unit, `rt:NAME` for an object of the machine."""

UNIT_PREFIX = "u:"


class StoredNamespace(TypedDict):
    """The globals of some frozen definitions: those of a module, or the closure of an inner function."""

    module: str
    names: dict[str, Entry]


class _Unit(TypedDict):
    after: NotRequired[Entry]
    """A class that must be loaded first, so that `__subclasses__()` keeps its order."""


@final
class ImportUnit(_Unit):
    """Something that each worker imports: a module, or an object of an installed one."""

    kind: Literal["import"]
    module: str
    path: str
    """The attributes that lead from the module to the object, with dots between them."""


@final
class WorkerSuppliedUnit(_Unit):
    """A variable that each worker takes from its own program, such as a client or a logger."""

    kind: Literal["live"]
    module: str
    name: str
    is_logger: NotRequired[bool]
    """A worker that lacks it uses the logger of the module."""
    is_rebound: NotRequired[bool]
    """Functions assign the variable, so rows cannot refer to its object by this name."""


@final
class ValueUnit(_Unit):
    """A constant, a task or a child workflow."""

    kind: Literal["value"]
    rows: NotRequired[ConstantRows]
    """The rows of the value. Those of a computed constant are in the bundle's `data` instead."""
    service: NotRequired[Entry]
    """For a service (`durable/services/`): its worker-supplied variable. The rows have its frozen code, by name."""
    name: NotRequired[str]
    """The name of that variable, by which a migration tells services apart."""


@final
class GenericUnit(_Unit):
    """The class that Pydantic makes for `Page[Item]`."""

    kind: Literal["generic"]
    rows: ConstantRows
    """A pair of the generic class and its arguments."""


@final
class MemberUnit(_Unit):
    """A method or an inner class of a frozen class."""

    kind: Literal["member"]
    name: str
    owner: Entry


@final
class DecoratedUnit(_Unit):
    """A frozen function under a decorator of the standard library or of `library/`, which the worker applies again."""

    kind: Literal["decorated"]
    options: dict[str, int | bool | None] | None
    """The arguments of `lru_cache`."""
    rows: NotRequired[ConstantRows]
    """If an async context manager decorates the function: its generator function, arguments and keywords."""
    function: Entry
    decorator: Entry


class _Definition(_Unit):
    namespace: int
    """The index of its globals."""
    is_lazy: bool
    """Whether its module has `from __future__ import annotations`."""
    tree: TreeData


@final
class FunctionUnit(_Definition):
    """A function of the project or of `library/`."""

    kind: Literal["function"]
    name: str
    qualname: str
    attributes: dict[str, Entry]


@final
class ClassUnit(_Definition):
    """A class of the project or of `library/`. If a call such as `namedtuple` creates it, it has no optional keys."""

    kind: Literal["class"]
    qualname: NotRequired[str]
    attributes: NotRequired[dict[str, Entry]]
    """The attributes that registration code, such as a decorator, has set or changed. The frozen `class` statement
    leaves that code out, so a worker sets the attributes from these entries."""
    watched: NotRequired[list[str]]
    """The attributes that all runs share, so that no run may change them."""


@final
class TypeUnit(_Definition):
    """An alias, a union or a type variable. Its tree is the expression or the statement that makes it."""

    kind: Literal["type"]


DefinitionUnit = FunctionUnit | ClassUnit | TypeUnit
StoredUnit = ImportUnit | WorkerSuppliedUnit | ValueUnit | GenericUnit | MemberUnit | DecoratedUnit | DefinitionUnit


def unit_entry(index: int) -> Entry:
    """Returns the entry of the unit at an index."""
    return f"{UNIT_PREFIX}{index}"


def unit_index(entry: Entry) -> int:
    """Reverses `unit_entry`."""
    return int(entry.removeprefix(UNIT_PREFIX))
