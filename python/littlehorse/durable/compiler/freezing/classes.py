"""Decides whether the statement of a class can be executed again, and rewrites it so that this has no other effect."""

from __future__ import annotations

import abc
import ast
import enum
import inspect
import sys
from types import FunctionType, MemberDescriptorType
from typing import Any

from littlehorse.durable.compiler.freezing.origins import contradicts, is_empty_container, variable_at
from littlehorse.durable.compiler.freezing.sources import Module, Project, attribute, changed_path, globals_of, path_of
from littlehorse.durable.compiler.syntax.names import bound_names
from littlehorse.durable.compiler.syntax.trees import copied, walk
from littlehorse.durable.definitions import TaskMethod

_DECORATORS = ("attr", "attrs", "dataclasses", "enum", "functools", "pydantic", "typing", "typing_extensions")
"""Packages whose decorators and metaclasses change only the class."""


def _package(value: Any) -> str:
    return str(getattr(value, "__module__", "")).partition(".")[0]


class ClassStatement:
    """The statement of a class of the project."""

    def __init__(self, cls: type, module: Module, tree: ast.ClassDef, project: Project) -> None:
        self._cls, self._tree, self._project = cls, tree, project
        self._has_hook = any("__init_subclass__" in vars(it) for it in cls.__mro__ if project.has_class(it))
        self._own_decorators = [it for it in tree.decorator_list if project.has_function(self._decorator(it))]
        later = module.bindings.get(cls.__qualname__, [])
        self._later = [it for it in later if isinstance(it, ast.Assign) and path_of(it.targets[0])[1:]]
        self._is_completed = any(it not in self._later and tree not in walk(it) for it in later)
        self.values: dict[str, ast.expr] = {
            target.id: each.value
            for each in tree.body
            if isinstance(each, (ast.Assign, ast.AnnAssign)) and each.value and not issubclass(cls, enum.Enum)
            for target in (each.targets if isinstance(each, ast.Assign) else [each.target])
            if isinstance(target, ast.Name) and target.id in vars(cls) and target.id[:2] != "__"
            if type(vars(cls)[target.id]) is not MemberDescriptorType and not hasattr(cls, "_fields")
        }
        """The expressions of its attributes."""

    def _decorator(self, node: ast.expr) -> Any:
        if not (path := path_of(getattr(node, "func", node))):
            return None
        variable, rest = variable_at(globals_of(self._cls.__module__), path)
        found = attribute(variable.value, *rest)
        return getattr(found, "__func__", found)

    @property
    def is_registered(self) -> bool:
        """Whether code of the project sees the class being defined, and may put it into a registry."""
        return self._has_hook or bool(self._own_decorators) or self._is_completed

    def can_be_repeated(self) -> bool:
        """Returns whether no installed package, such as an ORM, would see a second class."""
        cls, project = self._cls, self._project
        packages = {_package(base) for base in cls.__mro__ if not project.has_class(base)}
        are_plain = packages <= {*sys.stdlib_module_names, *_DECORATORS, "littlehorse"} or issubclass(cls, Exception)
        decorators = (self._decorator(it) for it in self._tree.decorator_list if it not in self._own_decorators)
        is_known = type(cls) in (type, abc.ABCMeta) or _package(type(cls)) in _DECORATORS
        has_tasks = any(type(each) is TaskMethod for each in vars(cls).values())
        return are_plain and is_known and not has_tasks and all(_package(each) in _DECORATORS for each in decorators)

    def has_state(self) -> bool:
        """Returns whether the program changes attributes of the class itself."""
        cls, owners = self._cls, ("cls", "type(self)", "self.__class__")
        if any(contradicts(it, vars(cls)[name]) for name, it in self.values.items() if name != "model_config"):
            return True
        stores = (it for it in walk(self._tree) if isinstance(getattr(it, "ctx", None), ast.Store))
        paths = map(changed_path, walk(self._tree))
        return any(ast.unparse(it.value) in owners for it in stores if isinstance(it, ast.Attribute)) or any(
            path[:1] == ("cls",) and any(path[1:]) for path in paths
        )

    def has_empty_containers(self) -> bool:
        """Returns whether it has attributes that are of use only if something fills them."""
        return any(map(is_empty_container, self.values.values()))

    def repeatable(self) -> ast.Module:
        """Returns the statement without what registers the class, and the assignments that complete it."""
        tree = copied(self._tree)
        decorators = zip(self._tree.decorator_list, tree.decorator_list, strict=True)
        tree.decorator_list = [copy for each, copy in decorators if each not in self._own_decorators]
        if self._has_hook:
            tree.keywords = [each for each in tree.keywords if each.arg == "metaclass"]
            tree.body = [each for each in tree.body if getattr(each, "name", "") != "__init_subclass__"]
        return ast.Module([tree, *copied(self._later)], [])

    def missing_attributes(self) -> dict[str, Any]:
        """Returns the attributes that registering has given it, which `repeatable` leaves out."""
        bound = set(bound_names(self._tree.body))
        plain = {it.name for it in self._tree.body if getattr(it, "decorator_list", None) == []}  # type: ignore[attr-defined]

        def is_missing(name: str, value: Any) -> bool:
            if name.startswith(("__", "_abc_", "_is_protocol", "model_")) or type(value) is MemberDescriptorType:
                return False
            is_wrapped = name in plain and type(value) is FunctionType and value.__code__.co_name != name
            return name not in bound or is_wrapped or isinstance(value, (list, dict, set))

        members = vars(self._cls).items() if self.is_registered and not issubclass(self._cls, enum.Enum) else ()
        return {name: value for name, value in members if is_missing(name, value)}


def functions_of(cls: type) -> list[FunctionType]:
    """Returns the functions of the methods and properties that a class itself defines."""
    members = (it.fget if type(it) is property else it for it in vars(cls).values())
    found = (it.__func__ if type(it) in (classmethod, staticmethod) else it for it in members)  # type: ignore[union-attr]
    return [each for each in found if type(each) is FunctionType]


def has_async_methods(cls: type) -> bool:
    """Returns whether a class or one of its bases has any."""
    return any(is_async_function(each) for base in cls.__mro__ for each in functions_of(base))


def is_async_function(value: Any) -> bool:
    """Returns whether a value is a function that was written with `async def`, or a wrapper of one."""
    inner = inspect.unwrap(value) if type(value) is FunctionType else None
    return any(inspect.iscoroutinefunction(it) or inspect.isasyncgenfunction(it) for it in (inner, inner and value))


def mentioned_classes(cls: type) -> list[type]:
    """Returns the local classes that the statement of a local class has read."""
    pending, found = [*cls.__bases__, *inspect.get_annotations(cls).values()], [cls]
    while pending:
        each = pending.pop()
        pending += getattr(each, "__args__", ())
        found += [each] if isinstance(each, type) and "<locals>" in each.__qualname__ else []
    return found
