"""Takes an exception apart, rebuilds it without its constructor, and refuses the use of a part that has not arrived.

An exception leaves its program in two ways, each with its own encoding: it is raised (`raised/writer.py`), or it is
passed as a value (`notes/exceptions.py`). Both use this module to read its classes, text and attributes, and to rebuild
it. The constructor is not called, because its parameters often differ from the exception's `args`.
"""

from __future__ import annotations

import builtins
import contextlib
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from types import MemberDescriptorType
from typing import NoReturn

from littlehorse._text.class_names import class_names

RECEIVED = "_lh_received"
"""Name of an attribute of an exception or object that was rebuilt without its original class.

The attribute has the JSON that describes the original, so that the object can be passed on as it was received.
"""

TEXT = "_lh___str__"
"""Name of the attribute that has the text of a rebuilt exception whose class cannot compute that text."""

LINKS = ("__cause__", "__context__")

Group = tuple[str, Sequence[BaseException]]
"""The message and the members of a group."""


class MissingPart(TypeError):
    """Code has used a part of a value that was not sent with the value."""


run_enders: list[Callable[[str], None]] = []
"""Functions that end the current run, if there is one.

In a workflow, using a missing part ends the run instead of raising MissingPart. Otherwise the workflow could catch an
exception that plain Python would not have raised, and continue with a wrong result.
"""


def refuse_use(reason: str) -> NoReturn:
    """Ends the current run, or else raises MissingPart."""
    for end_run in run_enders:
        end_run(reason)
    raise MissingPart(reason)


def original_classes(error: BaseException) -> list[str]:
    """Returns the names of the class that an exception had when it was first raised, and of its bases."""
    received = vars(error).get(RECEIVED)
    return list(json.loads(received)[0]) if received else class_names(type(error))


def shown_text(error: BaseException, show: Callable[[object], str] = str) -> str:
    """Returns the text of an exception."""
    try:
        return show(error)
    except Exception:  # `__str__` is code of the task's author; tracebacks have the same text then
        return "<exception str() failed>"


def state_of(value: object) -> dict[str, object]:
    """Returns the attributes of an exception or of an object in it, including those of built-in classes."""
    found = dict(vars(value)) if type(value).__dictoffset__ else {}
    for cls in type(value).__mro__:
        for name, slot in vars(cls).items():
            if type(slot) is MemberDescriptorType and hasattr(value, name):
                content = slot.__get__(value)
                is_unset = cls.__module__ == "builtins" and (content is None or content is False)
                found |= {} if is_unset else {name: content}
    if isinstance(value, AttributeError):
        found.pop("obj", None)  # Python attaches the whole object, which may have secrets
    return {name: content for name, content in found.items() if isinstance(name, str) and name.isidentifier()}


def stand_in_class(name: str, bases: tuple[type, ...], replaced: Iterable[str]) -> type:
    """Returns a new exception class that stands in for a class which this program lacks.

    `replaced` names the members whose values are stored in each instance, instead of being computed by a base class.
    """
    module, _, own_name = name.rpartition(".")
    members: dict[str, object] = {"__module__": module or "builtins"}
    for member in replaced:
        if member in ("__str__", "__repr__"):
            members[member] = lambda error, member=member: vars(error)[f"_lh_{member}"]
        elif not member.startswith("_"):
            members[member] = None  # hides the property of a base class from the attribute of the instance
    return type(own_name, bases, members)


def new_exception(cls: type, group: Group | None = None) -> BaseException:
    """Creates an exception without its constructor. Raises TypeError for a native class that needs arguments."""
    if not issubclass(cls, BaseException):
        raise ValueError(f"{cls.__name__} is no exception")
    base: type = cls
    # The `__new__` of the nearest built-in base class allocates the exception without running any other code.
    while vars(builtins).get(base.__name__) is not base:
        base = base.__base__ or BaseException
    assert issubclass(base, BaseException)
    error: BaseException = base.__new__(cls, *group or ())
    return error


def set_attributes(error: BaseException, attributes: Mapping[str, object]) -> None:
    """Sets the attributes of an exception without running a property."""
    for name, value in attributes.items():
        if name == "args" or name in LINKS or type(getattr(type(error), name, None)) is MemberDescriptorType:
            # The members of a group are read-only, and a numeric slot refuses the text that has masked its number.
            with contextlib.suppress(AttributeError, TypeError):
                object.__setattr__(error, name, (value,) if name == "args" and type(value) is not tuple else value)
        else:
            vars(error)[name] = value


def has_text(error: BaseException, text: str) -> bool:
    """Returns whether a rebuilt exception has the text of the original."""
    return shown_text(error) == text
