"""Finds code that asks a pydantic model which of its fields were given. A model that has been passed has them all."""

from __future__ import annotations

import gc
import inspect
import sysconfig
from collections.abc import Iterable, Iterator
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any

from littlehorse.values.converter.json_values import is_pydantic_model
from littlehorse.values.converter.reflection import field_annotations
from littlehorse.values.passing.unions import unions_in

_ASKING = frozenset(("exclude_unset", "model_fields_set", "__pydantic_fields_set__"))
_FUNCTIONS = (FunctionType, MethodType, classmethod, staticmethod)
_LIBRARIES = tuple(sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib"))


def _names(code: Any) -> Iterator[str]:
    """Yields the attributes, globals and keywords in a function."""
    if isinstance(code, CodeType):
        yield from code.co_names
        for each in code.co_consts:
            yield from (it for it in each if isinstance(it, str)) if isinstance(each, tuple) else _names(each)
    elif inspect.isfunction(function := inspect.unwrap(getattr(code, "fget", code))):
        yield from _names(function.__code__)


def _with_helpers(function: Any) -> Iterator[Any]:
    """Yields a function, and those that it names, at any depth, unless they belong to an installed library."""
    package, pending, seen = str(getattr(function, "__module__", "")).partition(".")[0], [function], set()
    while pending:
        each = inspect.unwrap(pending.pop())
        if not inspect.isfunction(each) or each in seen:
            continue
        seen.add(each)
        own = str(each.__module__).partition(".")[0]
        if own != package and (own == "littlehorse" or each.__code__.co_filename.startswith(_LIBRARIES)):
            continue
        yield each
        names = sorted(set(_names(each.__code__)))
        found = [each.__globals__[name] for name in names if name in each.__globals__]
        for cell in each.__closure__ or ():
            found += gc.get_referents(cell)  # it may be empty
        holders = set()
        for it in found:  # the members that it may name of modules, classes and instances
            for holder in [it] if type(it) is ModuleType else (it if issubclass(type(it), type) else type(it)).__mro__:
                if id(holder) not in holders:
                    holders.add(id(holder))
                    found += [vars(holder)[name] for name in names if name in vars(holder)]
        pending += (getattr(it, "__func__", it) for it in found if type(it) in _FUNCTIONS)


def unset_fields_refusal(functions: Iterable[Any], annotations: Iterable[Any]) -> str | None:
    """Returns why one of some functions would misread the models that arrive under some annotations."""
    classes = list(annotations)
    for each in classes:
        members = (it for union in unions_in(each) for it in union if isinstance(it, type))
        parts = (part for it in members for part in (it, *field_annotations(it).values()))
        classes += [part for part in list(parts) if part not in classes]
    models = [each for each in classes if is_pydantic_model(each)]
    own = (vars(base) for model in models for base in model.__mro__ if not base.__module__.startswith("pydantic"))
    asking = _ASKING | {
        name for members in own for name, it in list(members.items()) if _ASKING.intersection(_names(it))
    }
    for function in (it for each in functions if models for it in _with_helpers(each)):
        if asking.intersection(_names(function)):
            return (
                f"{function.__name__} asks which fields of a model were set, but a model is passed with all of them: "
                "use exclude_defaults or exclude_none, or pass a dict"
            )
    return None
