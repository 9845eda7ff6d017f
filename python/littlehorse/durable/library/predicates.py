"""Replaces the predicates of `inspect` and asyncio that would not recognize lowered functions and their frames."""

from __future__ import annotations

import functools
import inspect
from collections import abc
from types import GeneratorType
from typing import Any

from littlehorse.durable.machine.runtime import AsyncGenerator, Generator


def _has_kind(function: Any, frame_class: str, flag: int) -> bool:
    """Returns whether a native function has a code flag, or a lowered function returns a frame of this class."""
    while isinstance(function, functools.partial):
        function = function.func
    code = getattr(function, "__code__", None)
    return code is not None and (code.co_names == ("_rt_", frame_class) or bool(code.co_flags & flag))


def iscoroutinefunction(func: Any) -> bool:
    return _has_kind(func, "Coroutine", inspect.CO_COROUTINE)


def isgeneratorfunction(obj: Any) -> bool:
    return _has_kind(obj, "Generator", inspect.CO_GENERATOR)


def isasyncgenfunction(obj: Any) -> bool:
    return _has_kind(obj, "AsyncGenerator", inspect.CO_ASYNC_GENERATOR)


def iscoroutine(obj: Any) -> bool:
    return isinstance(obj, abc.Coroutine)


def isgenerator(obj: Any) -> bool:
    return isinstance(obj, (Generator, GeneratorType))


def isasyncgen(obj: Any) -> bool:
    return isinstance(obj, AsyncGenerator)
