"""Converts Python values to constants of a workflow, and rejects values that are known only when it runs.

A constant must not contain such a runtime value. Python would convert it to the description of an object of this
package, and the workflow would use that text.
"""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import Enum
from typing import Any

from littlehorse._values.converter.type_hints import to_typed_value
from littlehorse.exceptions import SerdeException
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue
from littlehorse.utils import to_variable_value, with_escaped_json

_descriptions: ContextVar[list[str] | None] = ContextVar("described", default=None)
"""Descriptions of runtime values that `str` has returned while the present workflow is built; None at other times."""


class RuntimeValue:
    """A value that is known only when the workflow runs."""

    def __str__(self) -> str:
        return track_description(super().__str__())


def track_description(text: str) -> str:
    """Returns the description of a runtime value. Until the workflow is built, no literal may contain this text."""
    texts = _descriptions.get()
    if texts is not None:
        texts.append(text)
    return text


@contextmanager
def track_descriptions() -> Iterator[None]:
    """Enables `require_constant` to find descriptions of runtime values, while a workflow is built."""
    token = _descriptions.set([])
    try:
        yield
    finally:
        _descriptions.reset(token)


def require_fixed(what: str, value: Any, instead: str = "") -> None:
    """Raises TypeError for a runtime value where the structure of the workflow needs a fixed one."""
    if isinstance(value, RuntimeValue):
        raise TypeError(
            f"{what} must be the same for every run, but a {type(value).__name__} is not. {instead}".strip()
        )


def require_text(what: str, value: Any, instead: str = "") -> None:
    """Raises TypeError for a name or a message that is neither text nor None, also as `require_fixed`."""
    require_fixed(what, value, instead)
    if value is not None and not isinstance(value, str):
        hint = ". Use its value" if isinstance(value, Enum) else ""
        raise TypeError(f"{what} must be text, not {value!r}{hint}")


def require_number(what: str, value: Any) -> None:
    """Raises TypeError for an option that is neither a whole number nor None."""
    if value is not None and not hasattr(value, "__index__"):
        raise TypeError(f"{what} must be a whole number, not {value!r}")


def value_case(variable_type: VariableType) -> str:
    """Returns the case of VariableValue for values of this type."""
    return "utc_timestamp" if variable_type == VariableType.TIMESTAMP else VariableType.Name(variable_type).lower()


def literal(value: Any) -> VariableValue:
    """Converts a value to a constant of the workflow.

    Raises the exceptions of `require_constant`, and SerdeException for a value that the contract does not support.
    """
    require_constant(value)
    try:
        return to_variable_value(value)
    except SerdeException:  # it supports the types of the published client, with identical bytes (PY-51)
        return with_escaped_json(to_typed_value(value, TypeDefinition()))


def require_constant(value: Any, _seen: set[int] | None = None) -> None:
    """Raises TypeError for a function, and for text that contains the description of a runtime value.

    Raises TypeError for a coroutine, too, and SerdeException for a container with a runtime value.
    """
    seen = set() if _seen is None else _seen
    if isinstance(value, RuntimeValue):
        raise SerdeException(
            f"A {type(value).__name__} inside a dict, list or object has no value while the workflow is built. "
            "Pass it as an input of its own, or declare a JSON variable and set its part: "
            "document.get('key').assign(value)"
        )
    if type(value).__module__.startswith(f"{__package__}."):
        raise SerdeException(f"A {type(value).__name__} is not a value. Wait for its result, and pass that")
    if isinstance(value, str):
        if any(text in value for text in _descriptions.get() or ()):
            raise TypeError(
                "This text was built with str() or '%s' from a value that is known only when the workflow runs. Use "
                "thread.format('Hello {0}', value), or value.cast_to_str()"
            )
    elif inspect.iscoroutine(value):
        value.close()
        raise TypeError(
            f"{value.__name__}(...) was called while the workflow is built, and a coroutine is not a value. Let the "
            f"workflow call the task: thread.execute({value.__name__}, ...)"
        )
    elif inspect.isroutine(value):
        raise TypeError(f"The function {value.__name__} is not a value for a workflow. Did you forget to call it?")
    elif id(value) not in seen:
        seen.add(id(value))
        for part in _parts(value):
            require_constant(part, seen)


def _parts(value: Any) -> Iterable[Any]:
    """Returns the parts of a value that its JSON text would contain."""
    if isinstance(value, dict):
        return [*value.keys(), *value.values()]
    if isinstance(value, (list, tuple, set, frozenset)):
        return value
    if isinstance(value, (type, Enum)):
        return ()
    if dataclasses.is_dataclass(value):
        return [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    attributes = getattr(value, "__dict__", None)
    return attributes.values() if isinstance(attributes, dict) else ()
