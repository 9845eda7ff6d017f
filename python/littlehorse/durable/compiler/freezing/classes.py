"""Decides whether the statement of a class can be executed again, and rewrites it so that this has no other effect.

A worker gets a frozen class by executing its statement. That is harmless for a dataclass or a model, but not if
something sees the class being defined:

    @register                   # would put a second class into the worker's registry
    class Card(Payment): ...

Such a statement is frozen without its decorator or hook, and the attributes that the decorator or hook has set are
frozen as constants. A class that an installed package would register again, such as a model of an ORM, stays
worker-supplied.
"""

from __future__ import annotations

import abc
import ast
import enum
import inspect
import sys
from types import FunctionType, MemberDescriptorType

from littlehorse.durable.analysis.names import NamedFunction, bound_names, targets_of
from littlehorse.durable.analysis.origins import contradicts, is_empty_container
from littlehorse.durable.analysis.sources import ClassSource, Project, attribute, changed_path, globals_of
from littlehorse.durable.analysis.trees import copied, path_of, walk, without_call
from littlehorse.durable.analysis.variables import variable_at
from littlehorse.durable.definitions import TaskMethod

_PLAIN_PACKAGES = ("attr", "attrs", "dataclasses", "enum", "functools", "pydantic", "typing", "typing_extensions")
"""Packages whose decorators and metaclasses change only the class."""
_PLAIN_BASES = frozenset((*sys.stdlib_module_names, *_PLAIN_PACKAGES, "littlehorse"))
_OWN_CLASS = ("cls", "type(self)", "self.__class__")
"""The expressions by which methods refer to their class."""


def _package(value: object) -> str:
    return str(getattr(value, "__module__", "")).partition(".")[0]


class ClassStatement:
    """The `class` statement that has defined a class of the project."""

    def __init__(self, cls: type, source: ClassSource, project: Project) -> None:
        self._cls = cls
        self._tree = source.tree
        self._project = project
        self._has_hook = any("__init_subclass__" in vars(base) for base in cls.__mro__ if project.has_class(base))
        self._own_decorators = [
            decorator for decorator in source.tree.decorator_list if project.has_function(self._decorator(decorator))
        ]
        self._completions: list[ast.stmt] = []
        """The statements `Class.attribute = value` that follow the class in its module."""
        self._is_changed_later = False
        for statement in source.module.bindings.get(cls.__qualname__, []):
            if isinstance(statement, ast.Assign) and len(path_of(statement.targets[0])) > 1:
                self._completions.append(statement)
            elif statement is not source.tree and source.tree not in walk(statement):
                self._is_changed_later = True
        self.values = _attribute_values(cls, source.tree)
        """The expressions that the class body assigns to class attributes, by name."""

    def _decorator(self, node: ast.expr) -> object:
        """Returns the function that a decorator names, or None if the decorator is not a dotted name or its call."""
        path = path_of(without_call(node))
        if not path:
            return None
        variable, rest = variable_at(globals_of(self._cls.__module__), path)
        found = attribute(variable.value, *rest)
        return getattr(found, "__func__", found)

    @property
    def is_registered(self) -> bool:
        """Whether code of the project sees the class being defined, and may put it into a registry."""
        return self._has_hook or bool(self._own_decorators) or self._is_changed_later

    def can_be_repeated(self) -> bool:
        """Returns whether no installed package, such as an ORM, would notice a second execution of the statement."""
        cls = self._cls
        packages = {_package(base) for base in cls.__mro__ if not self._project.has_class(base)}
        if not (packages <= _PLAIN_BASES or issubclass(cls, Exception)):
            return False
        if not (type(cls) in (type, abc.ABCMeta) or _package(type(cls)) in _PLAIN_PACKAGES):
            return False
        if any(type(member) is TaskMethod for member in vars(cls).values()):
            return False
        installed = [node for node in self._tree.decorator_list if node not in self._own_decorators]
        return all(_package(self._decorator(node)) in _PLAIN_PACKAGES for node in installed)

    def has_state(self) -> bool:
        """Returns whether the program changes attributes of the class itself."""
        for name, node in self.values.items():
            if name != "model_config" and contradicts(node, vars(self._cls)[name]):
                return True
        return any(map(_changes_own_class, walk(self._tree)))

    def has_empty_containers(self) -> bool:
        """Returns whether a class attribute starts as an empty container, which suggests that something fills it."""
        return any(map(is_empty_container, self.values.values()))

    def repeatable(self) -> ast.Module:
        """Returns the statement without the code that registers the class, followed by its `_completions`."""
        tree = copied(self._tree)
        decorators = zip(self._tree.decorator_list, tree.decorator_list, strict=True)
        tree.decorator_list = [copy for original, copy in decorators if original not in self._own_decorators]
        if self._has_hook:
            tree.keywords = [keyword for keyword in tree.keywords if keyword.arg == "metaclass"]
            tree.body = [statement for statement in tree.body if not _defines_hook(statement)]
        return ast.Module([tree, *map(copied, self._completions)], [])

    def missing_attributes(self) -> dict[str, object]:
        """Returns the attributes that registering may have set or changed, and that `repeatable` therefore lacks."""
        if not self.is_registered or issubclass(self._cls, enum.Enum):
            return {}
        bound = set(bound_names(self._tree.body))
        definitions = [node for node in self._tree.body if isinstance(node, (NamedFunction, ast.ClassDef))]
        undecorated = {definition.name for definition in definitions if not definition.decorator_list}

        def is_missing(name: str, value: object) -> bool:
            if name.startswith(("__", "_abc_", "_is_protocol", "model_")) or type(value) is MemberDescriptorType:
                return False
            is_wrapped = name in undecorated and type(value) is FunctionType and value.__code__.co_name != name
            return name not in bound or is_wrapped or isinstance(value, (list, dict, set))

        return {name: value for name, value in vars(self._cls).items() if is_missing(name, value)}


def _attribute_values(cls: type, tree: ast.ClassDef) -> dict[str, ast.expr]:
    """Returns the expressions of the attributes that the class itself has, as opposed to defaults of fields."""
    values: dict[str, ast.expr] = {}
    if issubclass(cls, enum.Enum) or hasattr(cls, "_fields"):
        return values
    for statement in tree.body:
        if not isinstance(statement, (ast.Assign, ast.AnnAssign)) or statement.value is None:
            continue
        for target in targets_of(statement):
            if not isinstance(target, ast.Name) or target.id.startswith("__"):
                continue
            if target.id in vars(cls) and type(vars(cls)[target.id]) is not MemberDescriptorType:
                values[target.id] = statement.value
    return values


def _changes_own_class(node: ast.AST) -> bool:
    if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) in _OWN_CLASS:
        return True
    path = changed_path(node)
    return path[:1] == ("cls",) and any(path[1:])


def _defines_hook(statement: ast.stmt) -> bool:
    return isinstance(statement, NamedFunction) and statement.name == "__init_subclass__"


def functions_of(cls: type) -> list[FunctionType]:
    """Returns the functions of the methods and properties that a class itself defines."""
    functions = []
    for member in vars(cls).values():
        if type(member) is property:
            member = member.fget
        if type(member) is classmethod or type(member) is staticmethod:
            member = member.__func__
        if type(member) is FunctionType:
            functions.append(member)
    return functions


def has_async_methods(cls: type) -> bool:
    """Returns whether a class or one of its bases defines an `async` method."""
    return any(is_async_function(function) for base in cls.__mro__ for function in functions_of(base))


def is_async_function(value: object) -> bool:
    """Returns whether a value is a function that was written with `async def`, or a wrapper of one."""
    if type(value) is not FunctionType:
        return False
    candidates = (inspect.unwrap(value), value)
    return any(inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function) for function in candidates)


def mentioned_classes(cls: type) -> list[type]:
    """Returns a class that was defined in a function, with the local classes in its bases and annotations."""
    found = [cls]
    pending = [*cls.__bases__, *inspect.get_annotations(cls).values()]
    while pending:
        annotation = pending.pop()
        pending += getattr(annotation, "__args__", ())
        if isinstance(annotation, type) and "<locals>" in annotation.__qualname__:
            found.append(annotation)
    return found
