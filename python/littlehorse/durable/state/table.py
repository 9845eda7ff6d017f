"""Names the classes, functions and constants to which rows may refer. Rows can name nothing else.

| Name | Meaning |
|---|---|
| `rt:Task` | an object of `machine/runtime.py` |
| `class:module:Name` | a data class or an exception, of the standard library or of a package that is used |
| `record:shop.Gift` | any other record or enum that the worker has loaded, as type notes name it |
| `generic:[...]` | a generic model, by the names of its class and its arguments |
| `context:structlog:user` | a context variable that a library has registered |
| `inner:u:3.tenant` | a context variable inside a class or an object of the project (`inner_variables.py`) |
| `live:[...]` | a path in the worker's own program (`activation/worker_supplied.py`) |
| any other | an entry of the version's own table, which was fixed at its deployment |
"""

from __future__ import annotations

import collections
import contextlib
import contextvars
import decimal
import functools
import gc
import importlib
import json
import os
import sys
import types
from collections.abc import Collection, Sequence
from typing import Any

from littlehorse._text.class_names import class_name
from littlehorse._text.stored_modules import present_module, stored_module
from littlehorse._values.classes import has_declared_fields, is_pydantic_model, origin_of
from littlehorse._values.notes.classes import find_class
from littlehorse._values.notes.lazy_imports import import_class
from littlehorse._values.registry.contexts import name_of_variable, variable_named
from littlehorse.durable.machine import runtime
from littlehorse.durable.state.inner_variables import INNER
from littlehorse.durable.state.instances import INSTANCE, described, is_local_class, shape_of_class
from littlehorse.durable.state.shapes import BY_CLASS, BY_TAG, NotStorable, Shape, flat, pairs

_DATA_MODULES = frozenset((
    "collections", "dataclasses", "datetime", "decimal", "enum", "fractions", "http", "ipaddress", "numbers", "pathlib",
    "statistics", "string", "textwrap", "typing", "urllib.parse", "uuid", "zoneinfo", "collections.abc",
    "annotated_types", "graphlib",
))  # fmt: skip
"""The modules of the standard library whose classes rows may name."""
_DATA_PACKAGES = ("pydantic", "pydantic_core")
_BUILT_IN = (
    bool,
    bytes,
    bytearray,
    complex,
    dict,
    float,
    frozenset,
    int,
    list,
    object,
    range,
    set,
    str,
    tuple,
    type(None),
)
_MACHINE = os.path.dirname(runtime.__file__)
_RUNTIME = {f"rt:{name}": getattr(runtime, name) for name in runtime.__all__ if name != "scope"}
_RUNTIME["rt:NoneType"] = type(None)


def _decimal_variable() -> Any:
    """Returns the private context variable in which `decimal` keeps its context."""
    context = contextvars.Context()
    context.run(decimal.getcontext)
    return next(iter(context))


_FIRST_TOKENS = contextvars.ContextVar[dict[Any, Any]]("first_tokens")
"""In a context that was loaded from rows, the token of each variable's first `set`. Resetting it unsets the
variable."""


_RUNTIME["rt:decimal"] = _decimal_variable()
RUNTIME_NAMES = {id(value): name for name, value in _RUNTIME.items()}


def runtime_name(value: Any) -> str | None:
    """Returns the name of an object of the machine."""
    return "rt:scope" if value is runtime.scope else RUNTIME_NAMES.get(id(value))


class Table:
    """The names that the rows of one version may use. `packages` are the installed packages that its code uses.

    This base class knows only the names that all versions have. `activation/program.py` overrides the methods for the
    version's own entries and for the worker's objects.
    """

    def __init__(self, packages: Collection[str] = ()) -> None:
        self.packages = {*packages, *_DATA_PACKAGES}
        self.names: dict[int, str] = {}
        """The entries that live as long as the table, by their ids."""
        self.named_parts = {id(()): ["tuple"]} | {key: ["@", name] for key, name in RUNTIME_NAMES.items()}
        """A cache of the encoded parts, such as `["@", "u:3"]`, of named objects, by the ids of the objects."""
        self.plain_shapes: dict[type, Shape] = {}
        """A cache of the shapes of the classes for which `is_plain` is true."""
        self.changing_records: set[type] = set()
        """The record classes that rows have named and that are not frozen, so an upgrade may have added fields."""
        self.code_numbers: dict[int, int] = {}
        """The numbers of the frozen functions, by the ids of their code objects."""
        self.tracked_codes: set[int] = set()
        """The ids of the code objects that report by themselves which objects they read."""
        self.function_shape = Shape("function", self._function_parts, self._function, _fill_function, 2)
        self._shapes: dict[type, Shape] = dict(BY_CLASS)
        self._shapes[types.FunctionType] = self.function_shape
        self._shapes[contextvars.Context] = Shape("context", self._context_parts, _context)
        self._shapes[contextvars.Token] = Shape("token", _token_parts, _token)
        for cls, shape in BY_CLASS.items():
            if shape.tag in ("method", "attrgetter"):
                parts, make = functools.partial(self._named_parts, shape), functools.partial(self._named, shape)
                self._shapes[cls] = shape._replace(parts=parts, make=make)
        self._shared = Shape("shared", self._shared_instance_parts, self._shared_instance, self._fill_shared, 2)
        self.shapes_by_tag = BY_TAG | {shape.tag: shape for shape in (*self._shapes.values(), self._shared)}

    def own_name(self, value: Any) -> str | None:
        """Returns the name of an entry of the version's table."""
        return None

    def is_plain(self, cls: type) -> bool:
        """Returns whether every instance of a class is stored by value with the same shape, unless it is in `names`."""
        return False

    def own_entry(self, name: str) -> Any:
        """Returns an entry of the version's table. Raises LookupError."""
        raise LookupError(name)

    def original_of(self, value: Any) -> str | None:
        """Returns the path of an instance that belongs to the worker's program, or None. Raises NotStorable."""
        return None

    def names_of_globals(self) -> dict[int, str]:
        """Returns the names of the worker's globals and constants that no function replaces, by their ids."""
        return {}

    def global_named(self, name: str, copy: object) -> object | None:
        """Returns this process's object for a name from `names_of_globals`. `copy` is the run's stored copy of it."""
        return None

    def mentions(self, name: str) -> bool:
        """Returns whether the code contains a name or a text."""
        return True

    def code_number(self, code: types.CodeType) -> int | None:
        """Returns the number of a function of the frozen code."""
        return self.code_numbers.get(id(code))

    def code(self, number: int) -> tuple[types.CodeType, dict[str, Any]]:
        """Returns a function of the frozen code with its globals. Raises LookupError."""
        raise LookupError(number)

    def name_of(self, value: Any) -> str | None:
        """Returns the name by which rows refer to an object; None if the object is stored by value.

        Raises NotStorable for a class that can be neither named nor stored.
        """
        name = RUNTIME_NAMES.get(id(value)) or self.own_name(value)
        if name is None and type(value) is contextvars.ContextVar and (registered := name_of_variable(value)):
            return f"context:{registered}"
        if name is not None or not isinstance(value, type) or is_local_class(value):
            return name
        for name in (f"class:{stored_module(value.__module__)}:{value.__qualname__}", f"record:{class_name(value)}"):
            with contextlib.suppress(LookupError, ValueError):
                if self.entry(name) is value:
                    return name
        if origin_of(value) is not value:
            return self._generic_name(value)
        is_local = "<locals>" in value.__qualname__
        raise NotStorable(f"the local class {value.__name__}" if is_local else described(value))

    def _generic_name(self, model: Any) -> str | None:
        """Names a generic model with its arguments if those are classes, and else without. Raises NotStorable."""
        origin = self.name_of(origin_of(model))
        arguments = model.__pydantic_generic_metadata__["args"]
        with contextlib.suppress(NotStorable):
            names = [self.name_of(argument) if isinstance(argument, type) else None for argument in arguments]
            if all(names):
                return "generic:" + json.dumps([origin, *names])
        return origin

    def entry(self, name: str) -> Any:
        """Returns the object with a name. Raises LookupError."""
        kind, _, rest = name.partition(":")
        if kind == "rt":
            return _RUNTIME[name]
        if kind == "context":
            return variable_named(rest)
        if kind == "class":
            found = self._class(*rest.split(":"))
        elif kind == "record":
            found = find_class(rest, ())
        elif kind == "generic":
            found = _generic_model(*map(self.entry, json.loads(rest)))
        else:
            found = self.own_entry(name)
        if isinstance(found, type) and has_declared_fields(found) and not self.fixes_class(name):
            self.changing_records.add(found)
        return found

    def fixes_class(self, name: str) -> bool:
        """Returns whether the version has the definition of the class with a name, which therefore cannot change."""
        return False

    def _class(self, stored: str, path: str) -> type:
        module = present_module(stored)
        is_data = module in _DATA_MODULES or module.partition(".")[0] in self.packages
        if module in _DATA_MODULES or (module.partition(".")[0] in sys.stdlib_module_names and path.endswith("Error")):
            _import_library(module)
        elif module not in sys.modules:
            import_class(f"{module}.{path}")
        found = functools.reduce(
            lambda owner, part: getattr(owner, part, None), path.split("."), sys.modules.get(module)
        )
        if isinstance(found, type) and (is_data or found in _BUILT_IN or issubclass(found, BaseException)):
            return found
        raise LookupError(f"this worker has no class {module}.{path} that a run may store")

    def shape_of(self, cls: type) -> Shape:
        """Returns the shape for the instances of a class. Raises NotStorable."""
        shape = self._shapes.get(cls)
        if shape is None:
            shape = shape_of_class(cls)
            if not is_local_class(cls):  # each run has its own copy of a local class, so caching it would leak
                self._shapes[cls] = shape
        return shape

    def shape_for(self, value: Any) -> Shape:
        """Returns the shape for one object, which differs if it belongs to the worker's program. Raises NotStorable."""
        shape = self.shape_of(type(value))
        return self._shared if shape is INSTANCE and self.original_of(value) else shape

    def _shared_instance_parts(self, value: Any) -> list[Any]:
        cls, *attributes = INSTANCE.parts(value)
        return [cls, self.original_of(value), *attributes]

    def _shared_instance(self, cls: type, place: str | None) -> Any:
        """Returns the worker's own instance if it has it, and otherwise an empty one for a copy."""
        return found if place and type(found := self.entry(place)) is cls else INSTANCE.make(cls)

    def _fill_shared(self, value: Any, parts: list[Any]) -> None:
        """Fills the copy that `_shared_instance` has made. The worker's own instance is left as it is."""
        is_empty = len(INSTANCE.parts(value)) == 1
        if INSTANCE.fill and is_empty and not (parts[1] and self.entry(parts[1]) is value):
            INSTANCE.fill(value, parts[1:])

    def shape_with(self, tag: str | Shape) -> Shape:
        """Returns the shape with a tag. `aliases.py` puts a shape itself in place of the tag. Raises LookupError."""
        return tag if isinstance(tag, Shape) else self.shapes_by_tag[tag]

    def _named_parts(self, shape: Shape, value: Any) -> list[Any]:
        self._require_mentioned(shape, value, parts := shape.parts(value))
        return parts

    def _named(self, shape: Shape, *parts: Any) -> Any:
        self._require_mentioned(shape, value := shape.make(*parts), parts)
        return value

    def _require_mentioned(self, shape: Shape, value: Any, parts: Sequence[Any]) -> None:
        """Raises NotStorable for a bound method or an `attrgetter` whose attribute the workflow's code never names.

        Attributes can lead to any code in the process, so a forged row must not be free to choose them. Frozen methods,
        the machine's methods and the public methods of built-in values are always allowed.
        """
        if shape.tag == "method":
            owner, *parts = parts
            code = getattr(getattr(value, "__func__", None), "__code__", None)
            is_own = code is not None and (self.code_number(code) is not None or code.co_filename.startswith(_MACHINE))
            is_plain = isinstance(parts[0], str) and type(owner) in _BUILT_IN and not parts[0].startswith("_")
            if is_own or is_plain or not isinstance(parts[0], str) or parts[0] in ("__exit__", "__next__"):
                return
        if unknown := [name for name in parts if not self.mentions(name)]:
            raise NotStorable(f"the attribute {unknown[0]}, whose name is not in the code of the workflow")

    def _function_parts(self, function: types.FunctionType) -> list[Any]:
        number = self.code_number(function.__code__)
        if number is None:
            raise NotStorable(f"the function {function.__qualname__} of {function.__module__}")
        names = function.__name__, function.__qualname__
        is_plain = names == (function.__code__.co_name, function.__code__.co_qualname)
        extras = function.__defaults__, function.__kwdefaults__, None if is_plain else names
        return [number, function.__closure__ or (), *extras, *flat(vars(function))]

    def _function(self, number: int, cells: tuple[types.CellType, ...]) -> types.FunctionType:
        code, namespace = self.code(number)
        return types.FunctionType(code, namespace, closure=cells)

    def _context_parts(self, context: contextvars.Context) -> list[Any]:
        """Returns the context variables that a run stores, alternating with their values.

        These are the variables that the workflow names or a library has registered. Others belong to the worker.
        """
        return flat(collections.OrderedDict(item for item in context.items() if self._keeps(*item)))

    def _keeps(self, variable: contextvars.ContextVar[object], value: object) -> bool:
        """Returns whether a run stores a context variable. An undeclared one is skipped if it cannot be stored."""
        name = self.name_of(variable)
        if name is None or not _is_undeclared(name) or type(value) in _BUILT_IN:
            return name is not None
        try:
            return bool(self.name_of(value) or self.shape_of(type(value)) is not INSTANCE or self.name_of(type(value)))
        except NotStorable:  # such as a connection
            return False


def _is_undeclared(name: str) -> bool:
    """Returns whether nobody has asked to store a context variable, which may then hold what a run cannot store."""
    # A name like `context:structlog:user` belongs to a family of variables that a library creates on demand.
    is_of_family = name.startswith("context:") and name.count(":") > 1
    return is_of_family or name.startswith(INNER)


def _generic_model(origin: Any, *arguments: Any) -> Any:
    if not (is_pydantic_model(origin) and all(isinstance(argument, type) for argument in arguments)):
        raise LookupError("only a model can have type arguments")
    return origin[arguments]


def _import_library(module: str) -> None:
    """Imports a module of the standard library, unless importing it has side effects. Raises LookupError."""
    if (
        module.partition(".")[0] not in ("antigravity", "idlelib", "this", "turtle", "turtledemo")
        and "__main__" not in module
    ):
        try:
            importlib.import_module(module)
        except ImportError as error:
            raise LookupError(f"this worker has no module {module}") from error


def _fill_function(function: types.FunctionType, parts: list[Any]) -> None:
    function.__defaults__, function.__kwdefaults__ = parts[2:4]
    if parts[4] is not None:
        function.__name__, function.__qualname__ = parts[4]
    function.__dict__ = dict(pairs(parts, 5))


def _context(*parts: Any) -> contextvars.Context:
    context = contextvars.Context()
    tokens = {name: context.run(contextvars.ContextVar.set, name, value) for name, value in pairs(list(parts))}
    context.run(_FIRST_TOKENS.set, tokens)
    return context


def _token_parts(token: contextvars.Token[Any]) -> list[Any]:
    """Returns the variable, the context unless the token was used, and the earlier value if there was one."""
    context = next(each for each in gc.get_referents(token) if type(each) is contextvars.Context)
    is_used = repr(token).startswith("<Token used") or token.var not in context
    return [token.var, None if is_used else context, *([] if token.old_value is token.MISSING else [token.old_value])]


def _token(variable: contextvars.ContextVar[Any], context: contextvars.Context | None, *old: Any) -> Any:
    """Rebuilds a token, which has no constructor, by repeating the calls of `set` that produce an equal token."""
    assign = functools.partial(contextvars.ContextVar.set, variable)
    if context is None:
        context = contextvars.Context()
        context.run(contextvars.ContextVar.reset, variable, token := context.run(assign, None))
        return token
    if not old:
        return context[_FIRST_TOKENS][variable]
    return context.run(assign, context.run(assign, old[0]).old_value)
