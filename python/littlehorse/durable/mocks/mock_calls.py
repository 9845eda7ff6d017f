"""Lets the replacement of a task treat all argument bindings of a call alike (09/E-2503).

A worker gets a value for each parameter, and cannot tell `charge(5)` from `charge(cents=5)` or `charge(5, "EUR")`.
A test should still be able to write `assert_called_with` as the workflow has written the call. So the calls that a mock
records are replaced by objects that compare equal to every way of writing the same call.
"""

from __future__ import annotations

import inspect
import threading
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from inspect import BoundArguments, Signature
from types import FunctionType
from typing import Any, Self
from unittest import mock

from littlehorse._values.notes.describing import is_kept
from littlehorse.durable.analysis.objects import is_mock

ArgumentBinding = tuple[tuple[Any, ...], dict[str, Any]]
"""The positional and the keyword arguments of a call."""

_records_lock = threading.Lock()


def _bind(signature: Signature, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> BoundArguments | None:
    """Returns the arguments with their defaults; None if they do not fit."""
    try:
        bound = signature.bind(*args, **kwargs)
    except TypeError:
        return None
    bound.apply_defaults()
    return bound


def _bindings(bound: BoundArguments) -> Iterator[ArgumentBinding]:
    """Yields ways to write a call, beginning with all arguments by position."""
    for count in range(len(bound.args), -1, -1):
        yield bound.args[:count], dict(list(bound.arguments.items())[count:])


def binding_for(replacement: Any, bound: BoundArguments) -> ArgumentBinding:
    """Returns the arguments, divided into positional and keyword arguments in a way that a replacement accepts.

    For a mock, the function in its `side_effect` or `wraps` decides.
    """
    if is_mock(replacement):
        replacement = replacement.side_effect or _inner_mock(replacement)._mock_wraps
    if not inspect.isfunction(replacement) and not inspect.ismethod(replacement):
        return bound.args, bound.kwargs
    signature = inspect.signature(replacement)
    needed = bound.arguments.copy()
    for name in needed.keys() - signature.parameters.keys():
        if is_kept(needed[name], bound.signature.parameters[name].default):
            del needed[name]
    for given in (bound, BoundArguments(bound.signature, needed)):
        has_same_names = given.arguments.keys() <= signature.parameters.keys()
        for args, kwargs in _bindings(given):
            is_in_order = list(given.arguments)[: len(args)] == list(signature.parameters)[: len(args)]
            if (is_in_order or not has_same_names) and _bind(signature, args, kwargs) is not None:
                return args, kwargs
    return bound.args, bound.kwargs


class _Keywords(dict[str, Any]):
    """The keyword arguments of a recorded call. A lookup also finds the positional arguments by their names."""

    def __init__(self, bound: BoundArguments) -> None:
        super().__init__(bound.kwargs)
        self.bound = bound

    def __missing__(self, name: str) -> Any:
        return self.bound.arguments[name]

    def __contains__(self, name: object) -> bool:
        return name in self.bound.arguments

    def get(self, name: str, default: Any = None) -> Any:
        return self.bound.arguments.get(name, default)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, dict):
            return NotImplemented
        return any(_bind(self.bound.signature, args, other) == self.bound for args, _ in _bindings(self.bound))

    __ne__ = object.__ne__


class _RecordedCall(mock._Call):
    """A call that equals each of its argument bindings."""

    def __new__(cls, parts: tuple[Any, ...]) -> Self:
        return tuple.__new__(cls, parts)

    def __eq__(self, other: object) -> bool:
        return super().__eq__(_normalized(other, [self[-1].bound.signature]))


def _normalized(call: Any, signatures: list[Signature]) -> Any:
    """Returns a call with all arguments of the first signature that fits it, and anything else unchanged."""
    if isinstance(call, mock._Call):
        *name, args, kwargs = call
        for signature in signatures:
            if (bound := _bind(signature, args, kwargs)) is not None:
                return mock._Call((*name, bound.args, bound.kwargs), two=not name)
    return call


def _inner_mock(replacement: Any) -> Any:
    return vars(replacement)["mock"] if type(replacement) is FunctionType else replacement


def is_prepared(result: object) -> bool:
    """Returns whether a test has given a mock a spec or attributes, so that it stands for a particular value."""
    inner = _inner_mock(result)
    names = {*vars(inner), *inner._mock_children} - {"method_calls"}
    return inner._mock_methods is not None or any(not name.startswith("_") for name in names)


def _match(original: Callable[[Any], Any], signatures: dict[str, list[Signature]], call: Any) -> Any:
    """Replaces the `_call_matcher` of a mock, through which its assertions pass both expected and recorded calls."""
    name = call[0] if isinstance(call, mock._Call) and len(call) == 3 else ""
    return original(_normalized(call, signatures.get(name, [])))


def _add_signature(recorder: Any, name: str, signature: Signature) -> None:
    matcher = vars(recorder).setdefault("_call_matcher", partial(_match, recorder._call_matcher, {}))
    signatures = matcher.args[1].setdefault(name, [])
    if not any(known is signature for known in signatures):  # one mock may replace several tasks
        signatures.append(signature)


def _convert_latest(calls: list[Any], name: str, signature: Signature) -> None:
    for index in reversed(range(len(calls))):
        *head, args, kwargs = calls[index]
        if "".join(head) != name:
            continue
        if type(calls[index]) is _RecordedCall:
            return
        if (bound := _bind(signature, args, kwargs)) is not None:
            calls[index] = _RecordedCall((*head, bound.args, _Keywords(bound)))


def accept_any_binding(replacement: object, signature: Signature) -> None:
    """Makes the calls that a mock and its parents have recorded so far compare by a task's signature."""
    if not is_mock(replacement):
        return
    recorder = _inner_mock(replacement)
    with _records_lock:
        for latest in ("call_args", "await_args"):
            if hasattr(type(recorder), latest) and (calls := getattr(recorder, f"{latest}_list")):
                _convert_latest(calls, "", signature)
                setattr(recorder, latest, calls[-1])
        name = ""
        while recorder is not None:
            _add_signature(recorder, name, signature)
            _convert_latest(recorder.mock_calls, name, signature)
            _convert_latest(recorder.method_calls, name, signature)
            name = f"{recorder._mock_new_name}.{name}".rstrip(".")
            recorder = recorder._mock_new_parent
