"""Tracks which variables may hold the same mutable object.

Python shares objects, and a run copies values. The two agree as long as no variable is read after one of its objects
was changed through another variable. Such a variable becomes outdated, and reading it is refused.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Iterator

from littlehorse.durable.compiler.expression import Expr
from littlehorse.durable.compiler.lower.flow import Change, State
from littlehorse.durable.compiler.lower.value import Share, Value
from littlehorse.durable.values.annotations import fields_of
from littlehorse.durable.values.types import DYNAMIC, JSON, NUMBERS, Kind, Type
from littlehorse.values.converter import UnsupportedAnnotation

GLOBAL = "@global"
"""Stands for all variables outside the workflow."""

REPEATED = "@repeated"
"""Stands for the value itself, if it may contain one object twice."""

_NONE: frozenset[Share] = frozenset()


def is_frozen(cls: type) -> bool:
    """Returns whether the fields of a record cannot be assigned."""
    if hasattr(cls, "model_config"):
        return bool(cls.model_config.get("frozen"))
    return bool(cls.__dataclass_params__.frozen)  # type: ignore[attr-defined]


def _children(type: Type) -> Iterable[Type]:
    try:
        return fields_of(type.cls).values() if type.kind is Kind.RECORD else type.args
    except UnsupportedAnnotation:  # refused where a field is used
        return (JSON,)


@functools.lru_cache(maxsize=4096)
def mutable_parts(type: Type) -> frozenset[Type]:
    """Returns the types of all mutable objects in a value, including its own."""
    seen, pending = {type.present}, [type]
    while pending:
        found = {child.present for child in _children(pending.pop())} - seen
        seen |= found
        pending += found
    always = (Kind.LIST, Kind.SET, Kind.DICT, *DYNAMIC)
    return frozenset(it for it in seen if it.kind in always or (it.kind is Kind.RECORD and not is_frozen(it.cls)))


def _may_be(first: Type, second: Type) -> bool:
    """Returns whether one object may have both types. Its type in a variable grows with what is added to it."""
    kinds = {first.kind, second.kind}
    if (
        kinds & {*DYNAMIC, Kind.NEVER, Kind.NONE, Kind.UNION}
        or kinds <= set(NUMBERS)
        or kinds <= {Kind.ROW, Kind.TUPLE}
    ):
        return True
    if len(kinds) > 1:
        return False
    return first.kind in (Kind.FUNCTION, Kind.ERROR) or (
        first.cls == second.cls and all(map(_may_be, first.args, second.args))
    )


@functools.lru_cache(maxsize=16384)
def _common(first: Type, second: Type) -> tuple[Type, ...]:
    """Returns the mutable parts of the second type that the first may contain."""
    return tuple(part for part in mutable_parts(second) if _contains(first, part))


def _contains(outer: Type, inner: Type) -> bool:
    return any(_may_be(part, inner) for part in mutable_parts(outer))


def _narrow(shares: Iterable[Share], type: Type) -> Iterator[Share]:
    return (share._replace(type=part) for share in shares for part in _common(share.type, type))


def of_variable(name: str, expr: Expr, type: Type) -> Value:
    """Returns the value of a variable."""
    return Value(expr, type, frozenset((Share(name, type.present, True),)) if mutable_parts(type) else _NONE, False)


def part_of(whole: Value, expr: Expr, type: Type) -> Value:
    """Returns a field or an item of a value."""
    own = whole.expr.data if whole.expr.op == "variable" else None
    shares = (share._replace(is_whole=False) if share.name == own else share for share in whole.shares)
    return Value(expr, type, frozenset(_narrow(shares, type)), False)


def items_of(whole: Value) -> Value:
    """Returns a value that stands for all items of a container, as a part of a new one."""
    inner = (whole.type,) if whole.type.kind in DYNAMIC else tuple(_children(whole.type))
    return part_of(whole, whole.expr, Type(Kind.ROW, inner))


def derived(sources: Iterable[Value], expr: Expr, type: Type) -> Value:
    """Returns a value that may be, contain or be a part of any of the sources."""
    return Value(expr, type, frozenset(_narrow((share for each in sources for share in each.shares), type)), False)


def built(state: State, parts: Iterable[Value], expr: Expr, type: Type) -> Value:
    """Returns a new container of the parts."""
    shares: set[Share] = set()
    for part in parts:
        reached = expand(state, part.shares)
        shares |= reached | _repetitions(reached, shares)
    return Value(expr, type, frozenset(shares))


def with_repetitions(value: Value) -> Value:
    """Returns the value, as one that may contain each of its objects twice."""
    parts = (part for child in _children(value.type) for part in mutable_parts(child))
    return value._replace(shares=value.shares | {Share(REPEATED, part, False) for part in parts})


def _repetitions(added: Iterable[Share], present: Iterable[Share]) -> set[Share]:
    pairs = ((new, old) for old in present for new in added if new.name == old.name != REPEATED)
    return {Share(REPEATED, part, False) for new, old in pairs for part in _common(old.type, new.type)}


def expand(state: State, shares: frozenset[Share]) -> frozenset[Share]:
    """Adds the variables that have these objects in common with those of the shares."""
    return shares.union(
        *(_narrow(state.links.get(share.name, ()), share.type) for share in shares if share.name != GLOBAL)
    )


def forget(state: State, name: str) -> None:
    """Records that a variable no longer has its objects."""
    state.outdated.pop(name, None)
    for other in {share.name for share in state.links.pop(name, ())} & state.links.keys():
        state.links[other] = frozenset(share for share in state.links[other] if share.name != name)


def assign(state: State, name: str, value: Value) -> None:
    """Records that a variable has got a new value."""
    shares = expand(state, value.shares)
    forget(state, name)
    _link(state, name, shares, not value.is_new)


def add(state: State, name: str, type: Type, part: Value) -> None:
    """Records that a value has become a part of a variable, which has the given type."""
    shares = expand(state, part.shares)
    present = state.links.get(name, _NONE) | {Share(name, type, True)}
    _link(state, name, shares | _repetitions(shares, present), False)


def _link(state: State, name: str, shares: Iterable[Share], is_whole: bool) -> None:
    for share in shares:
        if share.name != name:
            state.links[name] = state.links.get(name, _NONE) | {share}
            if share.name != REPEATED:
                state.links[share.name] = state.links.get(share.name, _NONE) | {Share(name, share.type, is_whole)}


def may_contain(state: State, value: Value, change: Change) -> bool:
    """Returns whether a value may contain the changed object."""
    shares = (share for share in expand(state, value.shares) if share.name == change.name)
    return any(_contains(it.type, change.type) and (it.is_whole or not change.is_whole) for it in shares)


def reached_by(state: State, change: Change) -> set[str]:
    """Returns the other variables that a change reaches in Python. They may include GLOBAL and REPEATED."""
    names = {share.name for share in state.links.get(change.name, ()) if _contains(share.type, change.type)}
    if not change.is_whole:
        return names
    return {name for name in names if any(it.name == change.name and it.is_whole for it in state.links.get(name, ()))}
