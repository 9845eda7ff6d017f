"""Converts the input `deps` of a run to the dependencies of its agent.

The *dependencies* are the object that the tools of an agent share, such as a customer's id or a connection.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from types import NoneType
from typing import Any

from pydantic import PydanticUserError, TypeAdapter, ValidationError
from pydantic_core import to_jsonable_python

from littlehorse.agents.fingerprints import objects_in
from littlehorse.agents.recorded_values import SECRETS
from littlehorse.agents.renamed_fields import with_present_names
from littlehorse.agents.run_data import RunData
from littlehorse.client.values import read
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableType, VariableValue

_VARIABLE_TYPES = {
    "string": VariableType.STR,
    "integer": VariableType.INT,
    "number": VariableType.DOUBLE,
    "boolean": VariableType.BOOL,
    "array": VariableType.JSON_ARR,
}

_ASTERISKS = "*" * 10
"""What Pydantic writes instead of a secret."""


class InvalidDeps(ValueError):
    """The input `deps` does not fit the agent."""


class Dependencies:
    """Creates dependencies by `function`, or else by Pydantic. Raises TypeError if Pydantic cannot."""

    def __init__(self, deps_type: Any, function: Callable[[Any], Any] | None) -> None:
        self.variable_type = VariableType.JSON_OBJ
        self.are_own = function is None
        """Whether each run has its own objects. A function may return objects that several runs share."""
        self.annotation: Any = dict[str, Any]
        """The type that callers give."""
        self.declared_type: Any = Any if function is not None else deps_type
        """The type that Pydantic reads from the input."""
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
        self._convert = partial(_validate, deps_type, adapter)
        self.variable_type = _variable_type(adapter)
        if deps_type not in (object, Any):
            self.annotation = list[Any] if self.variable_type == VariableType.JSON_ARR else deps_type

    def to_input(self, deps: object) -> object:
        """Returns the argument of a call as a run would get it."""
        return {} if deps is None and self.variable_type == VariableType.JSON_OBJ else to_jsonable_python(deps)

    def state_of(self, deps: object, value: object) -> RunData:
        """Returns what `StateChanges` observes of the dependencies that were created from the input `value`."""
        return RunData(deps, partial(self.create, value), is_built=not self.are_own)

    def create(self, value: Any) -> Any:
        """Returns the dependencies of a run. Raises InvalidDeps."""
        try:
            return self._convert(value)
        except ValidationError as error:
            problems = "; ".join(f"{'.'.join(map(str, each['loc']))}: {each['msg']}" for each in error.errors())
            raise InvalidDeps(f"The input deps is invalid: {problems}") from error


def _validate(deps_type: object, adapter: TypeAdapter[Any], value: Any) -> Any:
    """Creates the dependencies from their JSON data with Pydantic. Raises ValidationError or InvalidDeps.

    The data is validated as JSON text, because strict models accept text as dates only in JSON. Names count as well as
    aliases, because clients and workflows write fields by their names.
    """
    if isinstance(value, VariableValue):  # it has files (`files.py`)
        text, deps = value.json_obj, _read(value, deps_type)
    else:
        text = json.dumps(with_present_names(value, deps_type))
        deps = adapter.validate_json(text, by_alias=True, by_name=True)
    if _ASTERISKS in text and any(map(_is_lost_secret, objects_in(deps))):
        raise InvalidDeps(
            "The input deps has asterisks instead of a secret, as Pydantic writes them. Give deps as a dict, or load "
            "the secret in the worker, with DurableAgent(deps=...)"
        )
    return deps


def _read(value: VariableValue, deps_type: object) -> object:
    try:
        return read(value, deps_type)
    except SerdeException as error:
        raise InvalidDeps(f"The input deps is invalid: {error}") from error


def _is_lost_secret(value: object) -> bool:
    return isinstance(value, SECRETS) and value.get_secret_value() in (_ASTERISKS, _ASTERISKS.encode())


def _variable_type(adapter: TypeAdapter[Any]) -> VariableType:
    try:
        schema = adapter.json_schema()
    except PydanticUserError:  # an object with a field that only a default can fill
        return VariableType.JSON_OBJ
    kinds = {each.get("type") for each in schema.get("anyOf", [schema])} - {"null"}
    return _VARIABLE_TYPES.get(kinds.pop(), VariableType.JSON_OBJ) if len(kinds) == 1 else VariableType.JSON_OBJ
