"""Defines the variables of modules and closures, and tells apart the kinds of objects that they hold."""

from __future__ import annotations

import ast
import builtins
import functools
import importlib.util
import typing
from collections.abc import Collection
from types import FunctionType, MappingProxyType, ModuleType
from typing import NamedTuple

from littlehorse.durable.analysis.objects import DecoratedFunction
from littlehorse.durable.analysis.sources import Namespace, Path, globals_of

CODE_CLASSES = (type, FunctionType, ModuleType, DecoratedFunction)
_RECORD_MARKS = ("_fields", "__dataclass_fields__", "__attrs_attrs__", "__pydantic_fields__", "model_fields")

VariableKey = tuple[int, str]


class Global(NamedTuple):
    """A variable of a module or of a closure."""

    namespace: Namespace
    name: str

    @property
    def key(self) -> VariableKey:
        """Identifies the variable."""
        return id(self.namespace), self.name

    @property
    def value(self) -> object:
        """The value of the variable, or None if it is unbound."""
        return self.namespace.get(self.name)

    @property
    def module(self) -> str:
        """The name of the variable's module, or an empty text for a variable of a closure."""
        return str(self.namespace.get("__name__", ""))


def variable_at(namespace: Namespace, path: Path) -> tuple[Global, Path]:
    """Follows a path through modules, and returns the last variable with the rest of the path.

    For `config.client.timeout`, where `config` is a module, these are the variable `client` and `("timeout",)`.
    """
    name, rest = path[0], path[1:]
    variable = Global(namespace if name in namespace else vars(builtins), name)
    if type(variable.value) is ModuleType and rest and rest[0] in vars(variable.value):
        return variable_at(vars(variable.value), rest)
    return variable, rest


def imported_globals(statement: ast.ImportFrom, namespace: Namespace) -> Namespace:
    """Returns the globals of the module from which a statement imports."""
    written = statement.module or ""
    package = namespace.get("__package__")
    try:
        name = importlib.util.resolve_name("." * statement.level + written, str(package or ""))
    except ImportError:
        name = written
    return globals_of(name)


def is_record_class(cls: object) -> bool:
    """Returns whether a class declares its fields, like a dataclass or a model. `BaseSettings` does not count."""
    if not isinstance(cls, type) or not any(hasattr(cls, mark) for mark in _RECORD_MARKS):
        return False
    return not is_settings(cls)


def is_settings(cls: type) -> bool:
    """Returns whether a class derives from Pydantic's `BaseSettings`, whose instances read the environment."""
    return any(base.__name__ == "BaseSettings" for base in cls.__mro__)


def is_unbound_proxy(value: object) -> bool:
    """Returns whether a value is a proxy such as Flask's `current_app`, outside the context that it needs."""
    if type(value).__name__ != "LocalProxy":
        return False
    try:
        getattr(value, "__name__", None)
    except RuntimeError:
        return True
    return False


def is_table(value: object) -> bool:
    """Returns whether a value is a container of nothing but code, such as `{"card": pay_by_card}`.

    Such a dispatch table is frozen no matter how it was filled.
    """
    items = items_of(value)
    return bool(items) and all(isinstance(item, CODE_CLASSES) for item in items)


def items_of(value: object) -> Collection[object]:
    """Returns the items of a container, the fields of a record, or the function and arguments of a `partial`.

    It tests `type(value)`, because `isinstance` would load a lazy object.
    """
    cls = type(value)
    if type(value) is functools.partial:
        return [value.func, *value.args, *value.keywords.values()]
    if issubclass(cls, (dict, MappingProxyType)):
        return list(typing.cast("dict[object, object]", value).values())
    if issubclass(cls, (list, tuple)):
        return typing.cast("list[object]", value)
    if is_record_class(cls) and hasattr(value, "__dict__"):
        return vars(value).values()
    return ()
