"""Says what a call of code that is not frozen may do with its arguments, as far as its name tells."""

from __future__ import annotations

import asyncio
import collections
import datetime as dt
import decimal
import functools
import re
from typing import NamedTuple


class Effect(NamedTuple):
    """What a call does besides computing its result from the arguments."""

    is_method: bool = False
    is_known: bool = False
    """Whether a class of the standard library has such a method."""
    is_changing: bool = False
    """Whether it stores the arguments in its object, or in the first argument."""
    shares: bool = True
    """Whether the result may contain the arguments, or parts of them."""
    is_new: bool = False
    """Whether the result is a new object, and never an argument or a part of an argument."""
    has_key: bool = False
    """Whether the first argument is only a key or an index, as for `dict.get`."""
    may_quote: bool = True
    """Whether its exceptions may quote the arguments."""
    may_give_errors: bool = False
    """Whether it returns the exception of another branch."""
    makes_container: bool = False
    """Whether it returns a plain list, dict or set."""


def _methods(*classes: type) -> set[str]:
    return {name for cls in classes for name in dir(cls) if not name.startswith("_")}


_COMPUTING = _methods(str, bytes, int, float, decimal.Decimal, dt.datetime, re.Pattern, re.Match) - {"copy"}
_STORING = {
    "add", "append", "appendleft", "extend", "extendleft", "insert", "put", "put_nowait", "set", "set_exception",
    "set_result", "setdefault", "subtract", "symmetric_difference_update", "update",
}  # fmt: skip
_KNOWN = _COMPUTING | _methods(dict, list, set, collections.deque, collections.Counter, asyncio.Queue, asyncio.Future)
_PASSING = {"create_task", "debug", "info", "warning", "error", "critical", "log"}
_COPYING = {"asdict", "astuple", "copy", "deepcopy", "dumps", "model_copy", "model_dump", "replace", "sorted"}
_QUOTING = {"decode", "encode", "format", "format_map", "index", "pop", "remove"}
_SILENT = {"bool", "dict", "enumerate", "isinstance", "len", "list", "repr", "set", "sorted", "str", "tuple", "zip"}
_CHANGING_FUNCTIONS = re.compile("heap(push|replace|pushpop)|insort(_left|_right)?|set(attr|item)|__setattr__")


@functools.lru_cache(maxsize=1024)
def effect_of_method(name: str) -> Effect:
    """Returns the effect of any method with this name. A method with an unknown name may do anything."""
    is_known = name in _KNOWN or name in _PASSING or name in _COPYING or name == "__init__"
    return Effect(
        is_method=True,
        is_known=is_known,
        is_changing=name in _STORING or name == "__init__" or not is_known,
        shares=name not in _COMPUTING,
        is_new=name in _COPYING or name == "create_task",
        has_key=name in ("get", "insert", "pop", "setdefault"),
        may_quote=name in _QUOTING or not is_known,
        may_give_errors=name == "exception",
    )


def effect_of_function(function: object) -> Effect:
    """Returns the effect of a function or a class; None stands for an unknown one."""
    name = str(getattr(function, "__name__", ""))
    module = str(getattr(function, "__module__", ""))
    return Effect(
        is_changing=bool(_CHANGING_FUNCTIONS.fullmatch(name)),
        shares=name not in ("bool", "deepcopy", "dumps", "float", "int", "len", "repr", "str"),
        is_new=isinstance(function, type) or name in _COPYING,
        may_quote=name not in _SILENT and not module.startswith(("asyncio", "littlehorse", "logging")),
        makes_container=function in (list, dict, set),
    )
