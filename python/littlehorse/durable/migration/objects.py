"""Adapts the objects of a run to their new classes, and refuses objects that would mean something else.

    @dataclass                          @dataclass
    class Order:                        class Order:
        cents: int                          total: int = field(metadata={"formerly": "cents"})
                                            note: str = ""

A stored instance is a list of *parts*, which ends with the names and values of its attributes. `ClassChange.parts`
renames `cents` in that list before the new class loads it, and `ClassChange.complete` then adds `note`. No constructor
runs, so an attribute that only a constructor assigns cannot be supplied.
"""

from __future__ import annotations

import ast
import dataclasses
import enum
import functools
import json
from collections.abc import Callable, Iterator
from types import FunctionType, MemberDescriptorType
from typing import Any, NamedTuple

from littlehorse._values.classes import aliases_of
from littlehorse._values.errors import RECEIVED
from littlehorse._values.notes.unknown_fields import adopt_fields
from littlehorse._values.schemas.comparison import reused_names
from littlehorse.durable.activation.program import Program
from littlehorse.durable.migration.annotations import field_annotations, fits
from littlehorse.durable.migration.versions import Version
from littlehorse.durable.state.instances import INSTANCE
from littlehorse.durable.state.shapes import flat, pairs

_CONSTRUCTORS = ("__init__", "__post_init__", "model_post_init")
_GIVEN = "__pydantic_fields_set__"
"""The attribute in which a Pydantic model keeps the names of the fields that were set explicitly."""
_KINDS = (enum.Enum, enum.Flag, BaseException, tuple, dict, list)
"""The base classes that change how an instance is stored."""


class CannotMove(Exception):
    """A run cannot move to the new version. The message gives the operator the reason."""


class AnnotatedValue(NamedTuple):
    """A value with the annotation of its variable or field."""

    value: object
    annotation: object


def require_fit(what: str, old: AnnotatedValue, new: AnnotatedValue) -> None:
    """Raises CannotMove for a value that fits its old annotation, but not its new annotation."""
    if not fits(new.value, new.annotation) and fits(old.value, old.annotation):
        raise CannotMove(f"The {type(old.value).__name__} that it holds in {what} does not fit the new type")


def require_no_rename(gone: set[str], added: set[str], owner: str) -> None:
    """Raises CannotMove if a value would be dropped while a new name gets a default."""
    if gone and added:
        raise CannotMove(
            f"{owner} loses {min(gone)} while {min(added)} would get its default, which may be a renaming. "
            "Keep the old name, or declare it as the alias of a field"
        )


def require_classes(error: BaseException, program: Program) -> None:
    """Raises CannotMove for a task's exception whose class only the new version knows.

    The run holds a stand-in that does not inherit from this class, so a new `except` clause would miss it.
    """
    for name in json.loads(vars(error).get(RECEIVED, "[[]]"))[0]:
        cls = program.classes.get(program.facts.get("aliases", {}).get(name, name))
        if cls is not None and not isinstance(error, cls):
            raise CannotMove(f"It holds an exception that it has received without the class {cls.__name__}")


def _attributes(instance: object) -> dict[str, Any]:
    return dict(pairs(INSTANCE.parts(instance), 1))


def _tuple_fields(cls: type) -> tuple[str, ...]:
    return getattr(cls, "_fields", ())


def _is_data(name: str, member: object) -> bool:
    """Returns whether an attribute of a class looks like the default of an attribute of its instances."""
    is_code = callable(member) or hasattr(type(member), "__get__")
    return not (is_code or name.startswith(("_", "model_")) or name.isupper())


class Layout:
    """What a version says about the instances of a class."""

    def __init__(self, cls: type, program: Program, version: Version) -> None:
        self.cls = cls
        self.is_model = hasattr(cls, _GIVEN)
        self.aliases: dict[str, set[str]] = {}
        """The fields, each with the set of its name and its aliases."""
        self.defaults: dict[str, Callable[[], object]] = {}
        self._add_dataclass_fields()
        self._add_pydantic_fields()
        owners = [owner for owner in cls.__mro__ if owner.__module__.partition(".")[0] not in ("builtins", "pydantic")]
        assignments = [assignment for owner in owners for assignment in _assignments(owner, program, version)]
        self.constructed = {name for method, name in assignments if method in _CONSTRUCTORS}
        """The attributes that constructors assign."""
        self.members: dict[str, object] = {}
        for owner in reversed(owners):
            self.members.update(vars(owner))
        self.names = {*self.aliases, *getattr(cls, "__private_attributes__", ())}
        """All attributes that an instance may have."""
        self.names.update(name for _, name in assignments)
        self.names.update(name for name, member in self.members.items() if _is_data(name, member))

    def _add_dataclass_fields(self) -> None:
        if not dataclasses.is_dataclass(self.cls):
            return
        for field in dataclasses.fields(self.cls):
            self.aliases[field.name] = {field.name, *aliases_of(field)}
            if field.default_factory is not dataclasses.MISSING:
                self.defaults[field.name] = field.default_factory
            elif field.default is not dataclasses.MISSING:
                self.defaults[field.name] = functools.partial(getattr, field, "default")

    @property
    def _pydantic_fields(self) -> dict[str, Any]:
        return getattr(self.cls, "model_fields" if self.is_model else "__pydantic_fields__", {})

    def _add_pydantic_fields(self) -> None:
        for name, field in self._pydantic_fields.items():
            aliases = self.aliases.setdefault(name, {name})
            for choice in getattr(field.validation_alias, "choices", [field.validation_alias]):
                path = getattr(choice, "path", [choice])
                if choice is not None and len(path) == 1:
                    aliases.add(path[0])
            if field.is_required():
                self.defaults.pop(name, None)
            else:
                self.defaults[name] = functools.partial(field.get_default, call_default_factory=True)

    @functools.cached_property
    def annotations(self) -> dict[str, object]:
        """The types of its fields."""
        if self.is_model:
            return {name: field.annotation for name, field in self._pydantic_fields.items()}
        return field_annotations(self.cls)

    def values(self, instance: object) -> dict[str, Any]:
        """Returns the fields and the other attributes that an instance has itself."""
        values = _attributes(instance)
        private = values.get("__pydantic_private__") or {}
        if isinstance(instance, tuple):
            values.update(zip(_tuple_fields(self.cls), instance, strict=False))
        return values | private


def _assignments(cls: type, program: Program, version: Version) -> Iterator[tuple[str, str]]:
    """Yields the name of a method and that of an attribute for each `self.name = ...` in a class."""
    entry = program.own_name(cls)
    functions = [member for member in vars(cls).values() if type(member) is FunctionType]
    numbers = {program.code_number(function.__code__) for function in functions}  # for a class without its own unit
    for method in version.functions.values():
        is_of_unit = method.unit == entry and method.parent is None
        parameters = [*method.tree.args.posonlyargs, *method.tree.args.args]
        if parameters and (is_of_unit or method.number in numbers):
            for name in _assigned_attributes(method.tree, parameters[0].arg):
                yield method.name, _mangled(name, cls)


def _assigned_attributes(tree: ast.AST, variable: str) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            owner = node.value
            if isinstance(owner, ast.Call) and owner.args:  # lowering turns `self` into `holder(self, ...)`
                owner = owner.args[0]
            if isinstance(owner, ast.Name) and owner.id == variable:
                yield node.attr


def _mangled(name: str, cls: type) -> str:
    is_private = name.startswith("__") and not name.endswith("__")
    return f"_{cls.__name__.lstrip('_')}{name}" if is_private else name


class ClassChange:
    """A class in two versions. `parts` translates an instance before it is loaded again, and `complete` afterwards."""

    def __init__(self, old: Layout, new: Layout) -> None:
        self._old = old
        self._new = new
        self._name = new.cls.__name__
        # A field was renamed if an old field is gone, a new field has appeared, and the two share a name or an alias.
        self._new_names = {
            before: after
            for before in sorted(old.aliases.keys() - new.aliases.keys())
            for after in sorted(new.aliases.keys() - old.aliases.keys())
            if old.aliases[before] & new.aliases[after]
        }
        self._known = set(map(self._renamed, old.names))
        """The attributes that an old instance may have, by their new names."""
        self._newly_constructed = new.constructed - set(map(self._renamed, (*old.constructed, *old.aliases)))

    def _renamed(self, name: str) -> str:
        return self._new_names.get(name, name)

    def parts(self, instance: object, parts: list[object]) -> list[object]:
        """Returns the parts of an instance with the new names and the new order of its fields."""
        self._require_same_kind()
        if isinstance(instance, enum.Enum):
            self._require_member(instance)
            return parts
        for name, other in reused_names(self._old.aliases, self._new.aliases).items():
            raise CannotMove(
                f"{self._name}.{name} is a field in both versions, but also the former name of {other}. "
                "Give the new field another name"
            )
        attributes = _attributes(instance)
        head = parts[: len(parts) - 2 * len(attributes)]
        if isinstance(instance, tuple) and _tuple_fields(self._new.cls) != _tuple_fields(self._old.cls):
            head[1] = self._reordered(instance)  # the second part of a named tuple has its items
        return head + flat(self._translated(instance, attributes))

    def _require_same_kind(self) -> None:
        has_other_base = any(issubclass(self._old.cls, kind) != issubclass(self._new.cls, kind) for kind in _KINDS)
        if has_other_base or self._old.is_model != self._new.is_model:
            raise CannotMove(f"It holds a {self._name}, which is now another kind of class")

    def _reordered(self, instance: tuple[object, ...]) -> tuple[object, ...]:
        fields = _tuple_fields(self._new.cls)
        if set(fields) != set(_tuple_fields(self._old.cls)):
            raise CannotMove(f"It holds a {self._name}, which now has other fields")
        return tuple(getattr(instance, name) for name in fields)

    def _translated(self, instance: object, old_attributes: dict[str, Any]) -> dict[str, Any]:
        """Renames attributes, and drops those for which the new class has no room."""
        attributes = {self._renamed(name): value for name, value in old_attributes.items()}
        gone = (self._known - self._new.names) & set(map(self._renamed, self._old.values(instance)))
        added = self._new.names - self._known - attributes.keys()
        require_no_rename(gone, added, self._name)
        if self._new.is_model:
            attributes[_GIVEN] = set(map(self._renamed, attributes[_GIVEN])) - gone
            gone = {name for name in attributes if name not in self._new.aliases and not name.startswith("__")}
        elif self._new.cls.__dictoffset__:  # it has a `__dict__`, which takes any name
            return attributes
        return {name: value for name, value in attributes.items() if name not in gone}

    def _require_member(self, value: enum.Enum) -> None:
        """Raises CannotMove if the new enum lacks a member, or has another number for a flag.

        Rows store a member by its name, and flags by their number.
        """
        assert issubclass(self._new.cls, enum.Enum)
        members = self._new.cls.__members__
        held: list[enum.Enum] = [value]
        if isinstance(value, enum.Flag):
            held = [flag for flag in type(value).__members__.values() if flag in value]
        for member in held:
            if member.name not in members:
                raise CannotMove(f"It holds {self._name}.{member.name}, which has no counterpart")
            if isinstance(value, enum.Flag) and members[member.name].value != member.value:
                raise CannotMove(f"It holds the flag {self._name}.{member.name}, which now has another number")

    def complete(self, old: object, new: object) -> None:
        """Gives a migrated instance the defaults of its new fields, and checks the types of its existing fields."""
        layout = self._new
        try:
            adopt_fields(new)
        except ValueError as error:
            raise CannotMove(f"It holds a {self._name} whose new field it cannot take: {error}") from None
        before = self._old.values(old)
        after = layout.values(new)
        added = (layout.names - self._known) | self._newly_constructed
        for name in sorted(added - after.keys()):
            # A default would be wrong if a constructor computes the attribute, or if the model already holds the name
            # as an extra field. An attribute of the class can stand in for a default, but an empty slot cannot.
            is_unknown = name in self._newly_constructed or name in (after.get("__pydantic_extra__") or ())
            is_inherited = name in layout.members and type(layout.members[name]) is not MemberDescriptorType
            if is_unknown or not (name in layout.defaults or is_inherited):
                raise CannotMove(f"It would lack a value for {self._name}.{name}")
            if name in layout.defaults:
                object.__setattr__(new, name, layout.defaults[name]())
        for old_name, value in before.items():
            name = self._renamed(old_name)
            if name in after and name in layout.annotations:
                held = AnnotatedValue(value, self._old.annotations.get(old_name))
                require_fit(f"{self._name}.{name}", held, AnnotatedValue(after[name], layout.annotations[name]))
