"""Gives the objects of a run the form of their new classes, and refuses those that would mean something else."""

from __future__ import annotations

import ast
import dataclasses
import enum
import functools
import json
from collections.abc import Callable, Iterator
from types import FunctionType, MemberDescriptorType
from typing import Any

from littlehorse.durable.activation.program import Program
from littlehorse.durable.migration.annotations import field_annotations, fits
from littlehorse.durable.migration.pairs import Version
from littlehorse.durable.state.instances import INSTANCE
from littlehorse.durable.state.shapes import flat, pairs
from littlehorse.values.converter.codec_builder import aliases_of
from littlehorse.values.schemas.comparison import reused_names
from littlehorse.worker.calling.exception_data import RECEIVED

_CONSTRUCTORS = ("__init__", "__post_init__", "model_post_init")
_GIVEN = "__pydantic_fields_set__"


class CannotMove(Exception):
    """The text says why."""


def require_fit(what: str, old: tuple[Any, Any], new: tuple[Any, Any]) -> None:
    """Raises CannotMove for a value that had the type of its annotation, and has not that of the new one."""
    if not fits(*new) and fits(*old):
        raise CannotMove(f"The {type(old[0]).__name__} that it holds in {what} does not fit the new type")


def require_no_rename(gone: set[str], added: set[str], owner: str) -> None:
    """Raises CannotMove if a value would be dropped while a new name gets a default."""
    if gone and added:
        raise CannotMove(
            f"{owner} loses {min(gone)} while {min(added)} would get its default, which may be a renaming. "
            "Keep the old name, or declare it as the alias of a field"
        )


def require_classes(error: BaseException, program: Program) -> None:
    """Raises CannotMove for the exception of a task that lacks one of its classes, which only the new code names."""
    for name in json.loads(vars(error).get(RECEIVED, "[[]]"))[0]:
        cls = program.classes.get(program.facts.get("aliases", {}).get(name, name))
        if cls is not None and not isinstance(error, cls):
            raise CannotMove(f"It holds an exception that it has received without the class {cls.__name__}")


def _attributes(value: Any) -> dict[str, Any]:
    return dict(pairs(INSTANCE.parts(value), 1))


class Layout:
    """What a version says about the instances of a class."""

    def __init__(self, cls: Any, program: Program, version: Version) -> None:
        self.cls = cls
        self.is_model = hasattr(cls, _GIVEN)
        self.aliases: dict[str, set[str]] = {}
        """The fields, each with all its names."""
        self.defaults: dict[str, Callable[[], Any]] = {}
        self._add_fields()
        own = [it for it in cls.__mro__ if it.__module__.partition(".")[0] not in ("builtins", "pydantic")]
        assigned = [it for owner in own for it in _assigned(owner, program, version)]
        self.constructed = {name for method, name in assigned if method in _CONSTRUCTORS}
        self.members = {name: it for owner in reversed(own) for name, it in vars(owner).items()}
        data = (name for name, it in self.members.items() if not (callable(it) or hasattr(type(it), "__get__")))
        self.names = {*self.aliases, *getattr(cls, "__private_attributes__", ()), *(name for _, name in assigned)}
        self.names |= {it for it in data if not it.startswith(("_", "model_")) and not it.isupper()}

    def _add_fields(self) -> None:
        for it in dataclasses.fields(self.cls) if dataclasses.is_dataclass(self.cls) else ():
            self.aliases[it.name] = {it.name, *aliases_of(it)}
            if it.default_factory is not dataclasses.MISSING:
                self.defaults[it.name] = it.default_factory
            elif it.default is not dataclasses.MISSING:
                self.defaults[it.name] = functools.partial(getattr, it, "default")
        fields = self.cls.model_fields if self.is_model else getattr(self.cls, "__pydantic_fields__", {})
        for name, field in fields.items():
            choices = getattr(field.validation_alias, "choices", [field.validation_alias])
            paths = (getattr(it, "path", [it]) for it in choices if it is not None)
            self.aliases.setdefault(name, {name}).update(it[0] for it in paths if len(it) == 1)
            self.defaults[name] = functools.partial(field.get_default, call_default_factory=True)
            if field.is_required():
                del self.defaults[name]

    @functools.cached_property
    def annotations(self) -> dict[str, Any]:
        """The types of its fields."""
        if self.is_model:
            return {name: it.annotation for name, it in self.cls.model_fields.items()}
        return field_annotations(self.cls)

    def values(self, instance: Any) -> dict[str, Any]:
        """Returns the fields and the other attributes that an instance has itself."""
        found = _attributes(instance)
        items = zip(getattr(self.cls, "_fields", ()), instance, strict=False) if isinstance(instance, tuple) else ()
        return found | dict(items) | (found.get("__pydantic_private__") or {})


def _assigned(cls: type, program: Program, version: Version) -> Iterator[tuple[str, str]]:
    """Yields the attributes that the methods of a class assign to their instance, each after its method."""
    entry = program.own_name(cls)
    local = {program.code_number(it.__code__) for it in vars(cls).values() if type(it) is FunctionType}
    for method in version.functions.values():
        if (method.unit == entry and method.parent is None) or method.number in local:
            first = [it.arg for it in (*method.tree.args.posonlyargs, *method.tree.args.args)][:1]
            for node in ast.walk(method.tree):
                if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
                    owner = (getattr(node.value, "args", None) or [node.value])[0]  # tracking wraps it in a call
                    is_private = node.attr.startswith("__") and not node.attr.endswith("__")
                    if getattr(owner, "id", None) in first:
                        yield method.name, f"_{cls.__name__.lstrip('_')}" * is_private + node.attr


class ClassChange:
    """A class in two versions. `parts` translates an instance before it is loaded again, and `complete` afterwards."""

    def __init__(self, old: Layout, new: Layout) -> None:
        self._old, self._new, self._name = old, new, new.cls.__name__
        self._renamed = {
            before: after
            for before in sorted(old.aliases.keys() - new.aliases.keys())
            for after in sorted(new.aliases.keys() - old.aliases.keys())
            if old.aliases[before] & new.aliases[after]
        }
        self._known = {self._renamed.get(it, it) for it in old.names}
        self._constructed = new.constructed - {self._renamed.get(it, it) for it in (*old.constructed, *old.aliases)}

    def parts(self, value: Any, parts: list[Any]) -> list[Any]:
        """Returns the parts of an instance with the new names and the new order of its fields."""
        old, new = self._old.cls, self._new.cls
        kinds = enum.Enum, enum.Flag, BaseException, tuple, dict, list
        if self._old.is_model != self._new.is_model or any(issubclass(old, it) != issubclass(new, it) for it in kinds):
            raise CannotMove(f"It holds a {self._name}, which is now another kind of class")
        if isinstance(value, enum.Enum):
            self._require_member(value)
            return parts
        for name, other in reused_names(self._old.aliases, self._new.aliases).items():
            raise CannotMove(
                f"{self._name}.{name} is a field in both versions, but also the former name of {other}. "
                "Give the new field another name"
            )
        attributes = _attributes(value)
        head = parts[: len(parts) - 2 * len(attributes)]
        if isinstance(value, tuple) and (fields := getattr(new, "_fields", ())) != getattr(old, "_fields", ()):
            if set(fields) != set(getattr(old, "_fields", ())):
                raise CannotMove(f"It holds a {self._name}, which now has other fields")
            head[1] = tuple(getattr(value, it) for it in fields)
        attributes = {self._renamed.get(name, name): it for name, it in attributes.items()}
        gone = (self._known - self._new.names) & {self._renamed.get(it, it) for it in self._old.values(value)}
        require_no_rename(gone, self._new.names - self._known - attributes.keys(), self._name)
        if self._new.is_model:
            attributes = {name: it for name, it in attributes.items() if name in self._new.aliases or name[:2] == "__"}
            attributes[_GIVEN] = {self._renamed.get(it, it) for it in attributes[_GIVEN]} - gone
        elif not new.__dictoffset__:
            attributes = {name: it for name, it in attributes.items() if name not in gone}
        return head + flat(attributes)

    def _require_member(self, value: Any) -> None:
        """A member is stored by its name, and flags are stored as a number."""
        is_flag, members = isinstance(value, enum.Flag), self._new.cls.__members__
        for held in [it for it in self._old.cls.__members__.values() if it in value] if is_flag else [value]:
            if held.name not in members:
                raise CannotMove(f"It holds {self._name}.{held.name}, which has no counterpart")
            if is_flag and members[held.name].value != held.value:
                raise CannotMove(f"It holds the flag {self._name}.{held.name}, which now has another number")

    def complete(self, old: Any, new: Any) -> None:
        """Gives an instance the defaults of its new fields, and tests the types of the others."""
        before, after, layout = self._old.values(old), self._new.values(new), self._new
        for name in sorted(((layout.names - self._known) | self._constructed) - after.keys()):
            is_unknown = name in self._constructed or name in (after.get("__pydantic_extra__") or ())
            is_inherited = name in layout.members and type(layout.members[name]) is not MemberDescriptorType
            if is_unknown or not (name in layout.defaults or is_inherited):
                raise CannotMove(f"It would lack a value for {self._name}.{name}")
            if name in layout.defaults:
                object.__setattr__(new, name, layout.defaults[name]())
        for former, value in before.items():
            if (name := self._renamed.get(former, former)) in after and name in layout.annotations:
                held = value, self._old.annotations.get(former)
                require_fit(f"{self._name}.{name}", held, (after[name], layout.annotations[name]))
