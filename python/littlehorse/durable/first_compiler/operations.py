"""Lists the operations of the standard library that built-in steps execute. Open runs refer to them by name.

In a WfSpec of the first compiler, a *step* is a task that evaluates one Python operation (see `__init__.py`). A
built-in step needs none of the user's code, and finds its function in `OPERATIONS`.
"""

from __future__ import annotations

import base64
import builtins
import dataclasses
import json
import math
import operator
import random
import re
import statistics
import time
import uuid
from collections.abc import Callable
from datetime import date, datetime, timedelta, timezone
from datetime import time as time_of_day
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

from littlehorse._values.converter.json_values import to_json_value
from littlehorse._values.passing.losses import Unstorable
from littlehorse.durable.first_compiler.checks import passed
from littlehorse.durable.first_compiler.losses import lost_in_timestamp
from littlehorse.durable.values.failures import failure_of_class

Function = Callable[..., Any]


def _named(prefix: str, owner: Any, names: str) -> dict[str, Function]:
    return {prefix + name: getattr(owner, name) for name in names.split()}


PURE: dict[str, Function] = {
    **_named("", builtins, "abs all any ascii bin bool bytes chr dict divmod float format frozenset hex int"),
    **_named("", builtins, "isinstance len list max min oct ord pow repr round set sorted str sum tuple"),
    **_named("math.", math, "ceil floor trunc comb factorial gcd isqrt lcm perm isclose isfinite isinf isnan"),
    **_named("math.", math, "acos asin atan atan2 copysign cos degrees dist exp fabs fmod fsum hypot log log10"),
    **_named("math.", math, "log2 pow prod radians sin sqrt tan"),
    **_named("statistics.", statistics, "fmean mean median mode pstdev stdev"),
    **_named("json.", json, "dumps loads"),
    **_named("re.", re, "escape findall split sub"),
    **_named("base64.", base64, "b64decode b64encode urlsafe_b64decode urlsafe_b64encode"),
    **_named("uuid.", uuid, "UUID uuid5"),
    **_named("datetime.", datetime, "combine fromisoformat strptime"),
    **_named("date.", date, "fromisoformat fromordinal"),
    **_named("time.", time_of_day, "fromisoformat"),
    **_named("dict.", dict, "fromkeys"),
    **_named("bytes.", bytes, "fromhex"),
    **{cls.__name__: cls for cls in (Decimal, date, datetime, time_of_day, timedelta, timezone, ZoneInfo)},
}
"""Functions whose result depends only on their arguments."""

IMPURE: dict[str, Function] = {
    "print": print,
    **_named("datetime.", datetime, "now utcnow today fromtimestamp"),
    **_named("date.", date, "today fromtimestamp"),
    **_named("time.", time, "time time_ns"),
    **_named("uuid.", uuid, "uuid4"),
    **_named("random.", random, "choice choices gauss randint random randrange sample shuffle uniform"),
}
"""Functions with an effect or a varying result. Each run calls them itself, and records their results."""


def _sort_by(items: list[Any], keys: list[Any], reverse: bool = False) -> list[Any]:
    return [items[index] for index in sorted(range(len(items)), key=keys.__getitem__, reverse=reverse)]


def _choose_by(choose: Function) -> Function:
    def choose_by(items: list[Any], keys: list[Any], **default: Any) -> Any:
        return items[choose(range(len(items)), key=keys.__getitem__)] if items else choose(items, **default)

    return choose_by


def _unpack(values: Any, before: int, after: int | None) -> list[Any]:
    """Returns the values for the targets of an assignment. `after` is None if no target has a star."""
    try:
        items = list(values)
    except TypeError:
        raise TypeError(f"cannot unpack non-iterable {type(values).__name__} object") from None
    if after is None and len(items) > before:
        has_count = type(values) in (list, tuple, dict)
        raise ValueError(f"too many values to unpack (expected {before}{f', got {len(items)}' if has_count else ''})")
    if len(items) < (least := before + (after or 0)):
        expected = least if after is None else f"at least {least}"
        raise ValueError(f"not enough values to unpack (expected {expected}, got {len(items)})")
    return items


def _set_slice(items: Any, start: Any, stop: Any, step: Any, *new: Any) -> None:
    """Assigns `new[0]` to a slice, or deletes the slice if `new` is empty."""
    if new:
        items[start:stop:step] = new[0]
    else:
        del items[start:stop:step]


def require_utc(value: Any, what: str = "the value") -> None:
    """Raises Unstorable unless a datetime, or each one in a container, is in UTC. `what` names its place."""
    if isinstance(value, datetime):
        if reason := lost_in_timestamp(value):
            raise Unstorable(f"{what}: {reason}")
    elif isinstance(value, (dict, list, tuple, set, frozenset)):
        for item in (*value, *value.values()) if isinstance(value, dict) else value:
            require_utc(item, what)


def split(failures: list[Any], clauses: list[list[str]], answers: list[bool]) -> list[Any]:
    """Returns the failures that `except*` selects, with the same part of each nested group. Raises Unstorable.

    `clauses` has the names of the classes of each clause. A failure is selected if the answer for its first matching
    clause is true; the last answer is that for no match.
    """
    selected = []
    for failure in failures:
        if "BaseExceptionGroup" not in failure["classes"]:
            matching = (at for at, names in enumerate(clauses) if set(names) & set(failure["classes"]))
            selected += [failure] if answers[next(matching, -1)] else []
            continue
        members = failure["fields"].get("exceptions")
        if members is None:
            raise Unstorable(
                "a run cannot split the group of a task that has more than 8 KiB or a class of its own: "
                "catch it with `except`"
            )
        if (part := split(members, clauses, answers)) == members:
            selected.append(failure)
        elif part:
            message = failure["fields"]["message"]
            text = f"{message} ({len(part)} sub-exception{'s' if len(part) > 1 else ''})"
            fields = {"message": message, "exceptions": part}
            selected.append(failure_of_class(ExceptionGroup, text) | {"fields": fields})
    return selected


SYNTAX: dict[str, Function] = {
    **_named("operator.", operator, "add sub mul truediv floordiv mod pow lshift rshift and_ or_ xor matmul"),
    **_named("operator.", operator, "neg pos invert eq ne lt le gt ge contains getitem setitem delitem"),
    **_named("operator.", operator, "index is_ iadd imul isub iand ior ixor"),
    "operator.slice": lambda items, start, stop, step: items[start:stop:step],
    "operator.setslice": _set_slice,
    "operator.unpack": _unpack,
    "operator.isinstance": lambda value, *classes: isinstance(value, classes),
    "operator.class_name": lambda value: type(value).__name__,
    "operator.asdict": dataclasses.asdict,
    "operator.same": lambda value: value,
    "operator.passed": passed,
    "operator.split": split,
    "operator.utc": require_utc,
    "operator.decimal": lambda value: Decimal(value) if isinstance(value, int) else value,
    "operator.json": to_json_value,
    "sorted.by": _sort_by,
    "min.by": _choose_by(min),
    "max.by": _choose_by(max),
}
"""Operations that stand for Python's syntax."""

OPERATIONS = PURE | IMPURE | SYNTAX
