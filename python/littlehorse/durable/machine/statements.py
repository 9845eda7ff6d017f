"""Provides what lowered `with` and `except*` statements call."""

from __future__ import annotations

import contextlib
import logging
import sys
from typing import Any, NoReturn

from littlehorse._text.class_names import class_name
from littlehorse._values.libraries import PROCESS_BOUND_CONTEXTS, THREAD_BOUND_CONTEXTS
from littlehorse._values.registry.contexts import storable_scope
from littlehorse._values.registry.encodings import encoding_of
from littlehorse.durable.machine.scope import Fault, scope

_GENERATOR_MANAGER = contextlib._GeneratorContextManager

_PROCESS_WIDE = {
    "contextlib": ("redirect_stdout", "redirect_stderr", "chdir"),
    "warnings": ("catch_warnings",),
    "_py_warnings": ("catch_warnings",),
    "unittest.mock": ("patch", "_patch", "_patch_dict", "_patch_object", "_patch_multiple"),
    "_thread": ("lock", "RLock"),
    "threading": ("Condition", "Semaphore", "BoundedSemaphore"),
}
"""The context managers that affect the whole process or hold a thread's lock, by their modules."""


def affects_process(maker: Any) -> bool:
    """Returns whether a class or a function makes context managers whose effect other runs would notice."""
    return getattr(maker, "__name__", "") in _PROCESS_WIDE.get(getattr(maker, "__module__", ""), ())


def belongs_to_thread(maker: object) -> bool:
    """Returns whether a class or a function makes context managers that only the entering thread can leave."""
    makers = maker.__mro__ if isinstance(maker, type) else (maker,)
    names = ((str(getattr(it, "__module__", "")).partition(".")[0], getattr(it, "__name__", "")) for it in makers)
    return any(name in THREAD_BOUND_CONTEXTS.get(package, ()) for package, name in names)


def belongs_to_process(cls: type) -> bool:
    """Returns whether a class of context managers is known to hold something that no other process has."""
    packages = tuple(f"{name}." for name in PROCESS_BOUND_CONTEXTS)
    return any(f"{base.__module__}.".startswith(packages) for base in cls.__mro__) and encoding_of(cls) is None


def _is_frozen(method: object) -> bool:
    return "_rt_" in getattr(method, "__globals__", ())


def entered(method: Any) -> Any:
    """Records the `__exit__` method of a context manager that was just entered, and returns the method.

    Only managers whose code is not frozen are recorded. They may hold something of the worker, such as a lock, which
    `leave_contexts` must release if the activation is discarded.
    """
    if not _is_frozen(method):
        scope.entered[id(method)] = method
    return method


def leaving(method: Any) -> Any:
    """Forgets an `__exit__` method that `entered` has recorded, since it is about to be called. Returns the method."""
    if scope.entered.pop(id(method), None) is None and not _is_frozen(method):
        _require_entered_here(method)
    return method


def _require_entered_here(method: object) -> None:
    """Raises Fault for a transaction or a lock that a worker of 0.4.0 has entered, and has therefore not noted."""
    cls = type(getattr(method, "__self__", None))
    if sys._getframe(2).f_code.co_filename.startswith("<littlehorse"):  # an ExitStack also leaves what it never entered
        return
    if belongs_to_process(cls) and class_name(cls) not in scope.own_contexts and scope.has_earlier_rules():
        scope.entered[id(method)] = method  # `leave_contexts` rolls back the part that this worker has done
        raise Fault(
            f"The run has waited inside a {class_name(cls)} that is not open in this worker, so its work may be lost. "
            "Move the `with` statement into a task, and rerun it from there"
        )


def leave_contexts() -> None:
    """Undoes what the `with` statements of a discarded activation have done to the worker."""
    while scope.entered:
        try:
            scope.entered.popitem()[1](Fault, Fault("The run cannot continue"), None)
        except Exception, Fault:
            logging.getLogger("littlehorse.workflow").exception("A context manager of a failed run could not be left")


def exit_method(manager: Any, prefix: str) -> Any:
    """Returns the `__exit__` of a context manager, or its `__aexit__` for the prefix "a". Raises TypeError."""
    cls = type(manager)
    protocol = f"does not support the {'asynchronous ' * len(prefix)}context manager protocol"
    if not hasattr(cls, f"__{prefix}enter__"):
        raise TypeError(f"'{cls.__name__}' object {protocol}")
    if not hasattr(cls, f"__{prefix}exit__"):
        raise TypeError(f"'{cls.__name__}' object {protocol} (missed __{prefix}exit__ method)")
    return getattr(storable_scope(manager) if _GENERATOR_MANAGER in cls.__mro__ else manager, f"__{prefix}exit__")


def is_caught(classes: Any) -> bool:
    """Returns whether an `except` clause catches the current exception."""
    listed = classes if isinstance(classes, tuple) else (classes,)
    if not all(isinstance(cls, type) and issubclass(cls, BaseException) for cls in listed):
        raise TypeError("catching classes that do not inherit from BaseException is not allowed")
    return any(cls in listed for cls in type(sys.exception()).__mro__)


class Star:
    """The state of a `try` statement with `except*` clauses, which split the current exception among them.

    `rest` is what no clause has matched yet, and `part` is what the current clause handles. `again` has the parts that
    clauses have re-raised, and `new` has the other exceptions that they have raised.
    """

    def __init__(self) -> None:
        self.whole: Any = sys.exception()
        self.rest: Any = self.whole
        self.part: Any = None
        self.new: list[BaseException] = []
        self.again: list[BaseException] = []

    def match(self, classes: Any) -> bool:
        """Returns whether a clause gets a part of the exception."""
        self.part = None
        if isinstance(self.rest, BaseExceptionGroup):
            self.part, self.rest = self.rest.split(classes)
        elif isinstance(self.rest, classes):
            self.part, self.rest = BaseExceptionGroup("", [self.rest]), None
        return self.part is not None

    def raise_part(self) -> None:
        """Makes the part the current exception."""
        _raise_as_it_is(self.part)

    def add_raised(self) -> None:
        """Records the exception with which a clause has ended."""
        raised: Any = sys.exception()
        (self.again if raised is self.part else self.new).append(raised)

    def finish(self) -> None:
        """Raises what no clause has handled."""
        kept = [each for each in (*self.again, self.rest) if each is not None]
        if kept and isinstance(self.whole, BaseExceptionGroup):
            ids = {id(leaf) for each in kept for leaf in leaves(each)}
            kept = [self.whole.subgroup(lambda error: id(error) in ids)]
        if errors := self.new + kept:
            _raise_as_it_is(errors[0] if len(errors) == 1 else BaseExceptionGroup("", errors))


def _raise_as_it_is(error: BaseException) -> NoReturn:
    context = error.__context__
    try:
        raise error
    finally:
        error.__context__ = context


def leaves(error: BaseException) -> list[BaseException]:
    """Returns the members of a group at any depth, or the exception itself."""
    if not isinstance(error, BaseExceptionGroup):
        return [error]
    return [leaf for member in error.exceptions for leaf in leaves(member)]
