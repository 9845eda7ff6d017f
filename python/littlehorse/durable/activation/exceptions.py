"""Rebuilds the exception of a task or a child run from its data, with the classes of a version alone (03/E-1135).

A failure has the names of the exception's class and of its bases, its text, and its attributes as JSON. No module is
imported for these names, and no constructor runs. If a task raises `CardExpired`, a subclass of `Declined`, and the
workflow only has `except Declined`, the version does not know `CardExpired`. The workflow then gets an instance of a
*stand-in*: a new class with that name, whose bases are the known classes among the names.

An attribute whose class is unknown becomes a `Copy` with the same fields. One that has not arrived, because it is
masked or too large, becomes a `Copy` without any.

`ExceptionReader._error` builds each exception, including those inside attributes. It translates the received class
names to the version's names, since a class may have moved, and decodes the attributes with `_value`. A scalar attribute
is stored as it is. Any other is a list that begins with a tag, such as `["object", CLASS, ATTRIBUTES]`. In the names of
variables, `received` is what the task has sent, and `own` is what the version has.
"""

from __future__ import annotations

import builtins
import contextlib
import enum
import functools
import importlib.util
import json
import re
import sys
from asyncio import CancelledError
from pathlib import Path
from typing import Any

from google.protobuf.json_format import ParseDict

from littlehorse._definitions.spec_extensions import EXCEPTION_DATA
from littlehorse._text.class_names import class_name, loaded_class
from littlehorse._values.classes import (
    former_names,
    is_installed,
    is_library_module,
    is_record_type,
    record_fields,
)
from littlehorse._values.errors import LINKS, RECEIVED, TEXT, has_text, new_exception, run_enders, set_attributes
from littlehorse._values.libraries import LIBRARIES
from littlehorse._values.notes.exceptions import exception_builders
from littlehorse._values.notes.responses import WITHHELD_PATH, url_text
from littlehorse._values.notes.stand_ins import BASES, stand_in
from littlehorse._values.raised.caught_content import caught_content
from littlehorse._values.raised.library_objects import RESPONSE_MARK
from littlehorse._values.raised.writer import CONTAINERS, MISSING, SELF, TEXT_ENCODINGS
from littlehorse._values.registry import encoding_named
from littlehorse._values.registry.hooks import UnsupportedLibrary, load_library
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.responses import Url, response_copy
from littlehorse.durable.applications import application_of
from littlehorse.durable.format.bundle import RELIED_ON
from littlehorse.durable.machine.copies import Copy
from littlehorse.durable.machine.operations import CHILD, TASK
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.state.instances import INSTANCE
from littlehorse.durable.state.shapes import flat, pairs
from littlehorse.exceptions import LHTaskException
from littlehorse.model import VariableValue

_ALWAYS_KNOWN = {
    class_name(cls): cls for cls in (*vars(builtins).values(), LHTaskException, CancelledError) if isinstance(cls, type)
}
_VALIDATION_ERROR = "pydantic_core._pydantic_core.ValidationError"
_VALIDATION_METHODS = ("errors", "error_count", "json")


def _copy(part: object, what: str, /, **attributes: object) -> Copy:
    copy = Copy()
    vars(copy).update(attributes, _lh_what=what, **{RECEIVED: json.dumps(part)})
    return copy


_SELF = _copy(MISSING, "the exception inside itself")
"""The marker for an attribute that refers to the exception itself, which does not exist yet while it is decoded."""


def _complete_by_libraries(names: list[str], attributes: dict[str, object]) -> None:
    """Lets the imported libraries to which an exception's classes belong complete its attributes."""
    for package in {name.partition(".")[0] for name in names}:
        with contextlib.suppress(UnsupportedLibrary):  # the attribute then fails when it is used
            if package in sys.modules and (complete := load_library(package).complete_error):
                complete(names, attributes)


def _split(name: str) -> tuple[list[str], list[str]]:
    """Splits a class's dotted name into the module's parts and the qualified name's parts, guessing by capitals."""
    parts = name.split(".")
    first = next((at for at, part in enumerate(parts) if part[:1].isupper() or part == "<locals>"), len(parts) - 1)
    return parts[:first], parts[first:]


def _may_have_moved(own: str, received: str) -> bool:
    """Returns whether a class of the version and a received class name may be the same class in another module.

    Their qualified names must be equal. They still count as different classes if the received class belongs to a
    library, or if this worker's program has both classes.
    """
    module, qualified = _split(received)
    if _split(own)[1] != qualified or own.startswith("littlehorse.") or not module:
        return False
    ours = loaded_class(own)
    theirs = loaded_class(received)
    if theirs is not None:
        return ours is theirs or (ours is None and not is_installed(theirs))
    if module[0] in sys.stdlib_module_names or not all(map(str.isidentifier, module)):
        return False
    spec = None if module[0] in sys.modules else importlib.util.find_spec(module[0])
    file = spec.origin if spec else getattr(sys.modules.get(module[0]), "__file__", None)
    return not is_library_module(module[0], file) and not (
        ours and file and _defines(Path(file), module[1:], qualified[0])
    )


def _defines(package_file: Path, inner_modules: list[str], name: str) -> bool:
    """Returns whether the source of a module has a `class` statement with this name, without importing the module."""
    path = package_file.parent.joinpath(*inner_modules)
    files = [path.with_suffix(".py"), path / "__init__.py"] if inner_modules else [package_file]
    statement = re.compile(rb"^class %b\b" % re.escape(name.encode()), re.MULTILINE)
    return any(file.is_file() and statement.search(file.read_bytes()) for file in files)


@functools.lru_cache(maxsize=256)
def _known_classes(program: Program) -> dict[str, type]:
    """Returns the classes that the code names, and the exceptions inside them, such as a model's `DoesNotExist`."""
    members = (member for cls in program.classes.values() for base in cls.__mro__ for member in vars(base).values())
    inner = (member for member in members if isinstance(member, type) and issubclass(member, BaseException))
    return _ALWAYS_KNOWN | {class_name(cls): cls for cls in inner} | program.classes


def _with_self(value: object, error: BaseException) -> object:
    """Replaces the marker `_SELF` in an attribute with the exception itself, as Django's `error_list` needs."""
    if type(value) is list:
        return [error if item is _SELF else item for item in value]
    return error if value is _SELF else value


def _has_text(error: BaseException, text: str) -> bool:
    fault = scope.fault
    try:
        return has_text(error, text)
    except Fault:  # it needs an attribute that has not arrived
        scope.fault = fault
        return False


def _own_fields(cls: type, attributes: dict[str, object]) -> dict[str, object]:
    """Returns attributes under the current names of a class's fields, without those that its instances cannot hold."""
    renamed = former_names(cls)
    found = {name: attributes[old] for old, name in renamed.items() if old in attributes}
    found |= {name: value for name, value in attributes.items() if name not in renamed}
    if cls.__dictoffset__ and not hasattr(cls, "__pydantic_fields_set__"):
        return found
    model_fields = record_fields(cls)
    return {name: value for name, value in found.items() if hasattr(cls, name) or name in model_fields}


def _most_specific(classes: list[type]) -> tuple[type, ...]:
    """Returns the classes from which none of the others inherits."""
    return tuple(cls for cls in classes if not any(other is not cls and issubclass(other, cls) for other in classes))


class ExceptionReader:
    """Rebuilds exceptions from the data that `_values/raised/writer.py` has written. No constructor runs."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._classes = _known_classes(program)

    def read(self, failure: dict[str, Any]) -> BaseException:
        """Returns the exception of a failure (03/E-1001)."""
        fields = {name: value for name, value in failure["fields"].items() if name.isidentifier()}
        if "ExceptionGroup" in failure["classes"] and "exceptions" in fields:  # all that earlier releases send
            fields["exceptions"] = tuple(map(self.read, fields["exceptions"]))
        if class_name(LHTaskException) in failure["classes"]:
            given = {"exception_name": failure["name"], "message": failure["text"]}
            fields = given | fields | {"content": caught_content(failure.get("content"))}
        return self._error(failure["classes"], failure["text"], failure["fields"].get(EXCEPTION_DATA, {}), fields)

    def _known_name(self, name: str) -> str:
        """Returns the version's name of a class that another release has renamed or moved (03/E-1311)."""
        facts = self._program.facts
        called = (node["target"] for node in facts["nodes"].values() if node["kind"] in (TASK, CHILD))
        # With only external tasks, shortcuts may catch the exception. They compare exact names, so a worker must too.
        if name in self._classes or all(target in facts["external"] for target in called):
            return name
        own_names = {own: own for own, cls in self._program.classes.items() if not is_installed(cls)}
        own_names |= facts.get("aliases", {})
        if name in own_names:
            return own_names[name]
        similar = [own for own in own_names if _may_have_moved(own, name)]
        if not similar and "declares_children" in facts and application_of(name):  # its owner is imported (02/E-4262)
            same_named = (own for own in own_names if _split(own)[1] == _split(name)[1])
            similar = [own for own in same_named if application_of(own) != application_of(name)]
        return own_names[similar[0]] if len(similar) == 1 else name

    def _known_names(self, received: list[str]) -> list[str]:
        """Returns the version's names for a received class and its bases.

        A task on an older worker does not report a base class that was added since. So the bases that the class had
        when this version was deployed are added (03/E-1395).
        """
        relied_on = self._program.bundle.lines.get(RELIED_ON, {})
        names = list(received)
        for name in received:
            if name in relied_on:
                names += relied_on[name].get("bases", ())
        return list(dict.fromkeys(map(self._known_name, names)))

    def _error(self, received: list[str], text: str, data: dict[str, Any], fields: dict[str, object]) -> BaseException:
        """Builds an exception. `received` names its class and bases, and `fields` is what earlier releases send."""
        title = received[0].rpartition(".")[2]
        names = self._known_names(received)
        attributes = self._fields(data.get("attributes", {}), title)
        # These two are also sent as `fields`. A readable field is better than an attribute that is only a `Copy`.
        for name in ("exceptions", "content"):
            if isinstance(attributes.get(name), Copy) and name in fields:
                del attributes[name]
        attributes = {"args": (text,) if text else (), **fields, **attributes}
        _complete_by_libraries(received, attributes)
        if names[0] == _VALIDATION_ERROR and self._needs_validation_error(attributes):
            return self._validation_error(attributes.get("__errors__"), title, text)
        known = [self._classes[name] for name in names if name in self._classes and name != _VALIDATION_ERROR]
        known = [cls for cls in known if issubclass(cls, BaseException)] or [Exception]
        group = self._group(attributes, title) if BaseExceptionGroup in known else None
        replaced = self._add_members(attributes, data.get("members", {}), title)
        for link in LINKS:
            if isinstance(attributes.get(link), Copy):
                attributes[link] = Exception("This exception did not fit into the report of the failure")
        # The `__str__` of a known class is only replaced if it gives another text than the task's exception had.
        for own_text in ([], ["__str__"]):
            cls = self._program.stand_in_class(names[0], _most_specific(known), replaced + own_text)
            error: BaseException = new_exception(cls, group)
            set_attributes(error, {name: _with_self(value, error) for name, value in attributes.items()})
            if cls not in known:
                vars(error).update({RECEIVED: json.dumps([received, data.get("members", {})]), TEXT: text})
            if _has_text(error, text):
                break
        error.__context__ = error.__context__ or error.__cause__
        return error

    def _needs_validation_error(self, attributes: dict[str, object]) -> bool:
        """Returns whether the code names Pydantic's class, or may call a method that a stand-in would lack."""
        if _VALIDATION_ERROR in self._classes:
            return True
        can_be_built = type(attributes.get("__errors__")) is tuple and importlib.util.find_spec("pydantic_core")
        return bool(can_be_built) and any(map(self._program.mentions, _VALIDATION_METHODS))

    def _validation_error(self, errors: object, title: str, text: str) -> BaseException:
        if type(errors) is not tuple:  # it is masked, or an earlier release has sent only the text
            errors = title, ("value_error", text, (), None, None)
        error: BaseException = self._program.shape_with("validation-error").make(*errors)
        return error

    def _add_members(
        self, attributes: dict[str, object], by_class: dict[str, dict[str, object]], title: str
    ) -> list[str]:
        """Adds as attributes the values that the properties and other members of unknown classes had in the task.

        A stand-in lacks the code of these members. Returns their names.
        """
        members = {self._known_name(owner): parts for owner, parts in by_class.items()}
        replaced: list[str] = []
        for owner in members.keys() - self._classes.keys():
            replaced += members[owner]
            for name, value in self._fields(members[owner], title).items():
                if owner and members[owner][name] == MISSING:  # usually a method
                    vars(value)["_lh_advice"] = f"name the class {owner} in the workflow, for example in `except`"
                attributes[f"_lh_{name}" if name.startswith("_") else name] = value
        return sorted(replaced)

    def _group(self, attributes: dict[str, object], title: str) -> tuple[str, list[BaseException]]:
        """Returns the message and the members of an exception group. If the members have not arrived, `split` fails."""
        message = attributes.pop("message", "")
        members = attributes.pop("exceptions", None)
        if type(members) is not tuple or not all(isinstance(member, BaseException) for member in members):
            attributes["split"] = attributes["subgroup"] = _copy(MISSING, f"{title}.exceptions")
            members = (Exception("The members of this group did not fit into the report of the failure"),)
        arguments = message if isinstance(message, str) else "", list(members)
        attributes["args"] = arguments
        return arguments

    def _fields(self, parts: dict[str, object], what: str) -> dict[str, object]:
        return {name: self._value(part, f"{what}.{name}") for name, part in parts.items()}

    def _value(self, part: object, what: str) -> object:
        """Decodes one attribute. An unreadable value, such as a masked date, becomes a `Copy` without fields."""
        if not isinstance(part, list):
            return part
        with contextlib.suppress(Exception):  # the constructors of the standard library raise many kinds
            match part:
                case _ if part == SELF:
                    return _SELF
                case ["registered", name, data, details] if (encoding := encoding_named(name)).is_passed:
                    return encoding.build(self._value(data, what), self._value(details, what))
                case [tag, text] if tag in TEXT_ENCODINGS:
                    return TEXT_ENCODINGS[tag].read(text)
                case [tag, *parts] if tag in CONTAINERS:
                    items = [self._value(item, f"{what}[...]") for item in parts]
                    return CONTAINERS[tag](pairs(items) if tag == "dict" else items)
                case ["stand-in", owner, refused, plain] if type(content := self._value(plain, what)) in BASES:
                    return stand_in(content, owner, refused)
                case ["content", message]:
                    return ParseDict(message, VariableValue())
                case ["error", names, text, data]:
                    return self._error(names, text, data, {})
                case ["enum", owner, name, value, text]:
                    cls = self._classes.get(self._known_name(owner))
                    value = self._value(value, f"{what}.value")
                    if isinstance(cls, enum.EnumType) and name in cls.__members__:
                        return cls.__members__[name]
                    # `auto()` may have given the number of a known member to a new one.
                    if isinstance(cls, enum.EnumType) and (type(value) is not int or issubclass(cls, enum.Flag)):
                        return cls(value)
                    return _copy(part, what, name=name, value=value, _lh_text=text)
                case ["object", owner, parts]:
                    attributes = self._fields(parts, what)
                    library = LIBRARIES.get(owner.partition(".")[0])
                    if library and library.has_url_objects and isinstance(attributes.get("url"), str):
                        attributes["url"] = Url(attributes["url"])
                    elif isinstance(url := attributes.get("url"), str) and url.endswith(WITHHELD_PATH):
                        attributes["url"] = url_text(url)
                    return self._object(self._classes.get(self._known_name(owner)), attributes, part, what)
        return _copy(MISSING, what)

    def _object(self, cls: Any, attributes: dict[str, object], part: object, what: str) -> object:
        if cls is not None and issubclass(cls, tuple) and is_record_type(cls):
            return tuple.__new__(cls, map(attributes.__getitem__, record_fields(cls)))
        if (
            cls is None
            or (is_installed(cls) and not is_record_type(cls))
            or self._program.shape_of(cls) is not INSTANCE
        ):
            copy = _copy(part, what, **{name: value for name, value in attributes.items() if not name.startswith("_")})
            return response_copy(vars(copy)) if RESPONSE_MARK in attributes else copy
        assert INSTANCE.fill is not None
        instance = INSTANCE.make(cls)
        INSTANCE.fill(instance, [cls, *flat(_own_fields(cls, attributes))])
        return instance


def _passed_exception(names: list[str], text: str, attributes: dict[str, Any]) -> BaseException | None:
    """Rebuilds an exception that was passed as a value, such as the result of a task (03/E-2216).

    It uses the classes of the run's version, so that the run can store the exception. Returns None outside a run.
    """
    program = getattr(getattr(scope, "host", None), "program", None)
    if program is None:
        return None
    if "BaseExceptionGroup" in names:
        attributes = attributes | {"exceptions": tuple(attributes["exceptions"])}
    return ExceptionReader(program)._error(names, text, {}, attributes)


def _end_run(reason: str) -> None:
    """Fails the current run, if there is one. `values/` calls it through `run_enders`, as it cannot import Fault."""
    if getattr(scope, "host", None) is not None:
        raise Fault(reason)


run_enders.append(_end_run)
exception_builders.append(_passed_exception)
