"""Converts the input `deps` of a run to the dependencies of its agent."""

from __future__ import annotations

from collections.abc import Callable
from types import NoneType
from typing import Any

from pydantic import PydanticUserError, TypeAdapter, ValidationError

from littlehorse.model import VariableType

_VARIABLE_TYPES = {
    "string": VariableType.STR,
    "integer": VariableType.INT,
    "number": VariableType.DOUBLE,
    "boolean": VariableType.BOOL,
    "array": VariableType.JSON_ARR,
}


class InvalidDeps(ValueError):
    """The input `deps` does not fit the agent."""


class Dependencies:
    """Creates dependencies by `function`, or else by Pydantic. Raises TypeError if Pydantic cannot."""

    def __init__(self, deps_type: Any, function: Callable[[Any], Any] | None) -> None:
        self.variable_type = VariableType.JSON_OBJ
        self.are_own = function is None
        """Whether each run has its own objects."""
        self.annotation: Any = dict[str, Any]
        """The type that callers give."""
        if function is not None or deps_type is NoneType:
            self._convert = function or (lambda _: None)
            return
        try:
            adapter = TypeAdapter(deps_type)
        except PydanticUserError as error:
            raise TypeError(
                f"Pydantic cannot create {deps_type.__name__} from JSON. Give a function for it, in "
                "DurableAgent(deps=...)"
            ) from error
        self._convert = adapter.validate_python
        self.variable_type = _variable_type(adapter)
        if deps_type not in (object, Any):
            self.annotation = list[Any] if self.variable_type == VariableType.JSON_ARR else deps_type

    def create(self, value: Any) -> Any:
        """Returns the dependencies of a run. Raises InvalidDeps."""
        try:
            return self._convert(value)
        except ValidationError as error:
            problems = "; ".join(f"{'.'.join(map(str, each['loc']))}: {each['msg']}" for each in error.errors())
            raise InvalidDeps(f"The input deps is invalid: {problems}") from error


def _variable_type(adapter: TypeAdapter[Any]) -> VariableType:
    try:
        schema = adapter.json_schema()
    except PydanticUserError:  # an object with a field that only a default can fill
        return VariableType.JSON_OBJ
    kinds = {each.get("type") for each in schema.get("anyOf", [schema])} - {"null"}
    return _VARIABLE_TYPES.get(kinds.pop(), VariableType.JSON_OBJ) if len(kinds) == 1 else VariableType.JSON_OBJ
