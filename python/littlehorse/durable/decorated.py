"""Defines what tasks and workflows have in common: a function, its name on the server, and its inputs."""

from __future__ import annotations

import pkgutil
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial, update_wrapper
from inspect import Parameter, Signature
from types import MethodType
from typing import (
    TYPE_CHECKING,
    Any,
    Self,
    cast,
)

from littlehorse._definitions.calls import CallRules
from littlehorse._text.definition_names import definition_name
from littlehorse._values.passing.conditions import has_validators
from littlehorse._values.passing.entrances import validates_itself
from littlehorse._values.passing.masked_fields import masked_paths
from littlehorse.durable.analysis.objects import DecoratedFunction
from littlehorse.durable.applications import application_of
from littlehorse.durable.declarations import InstanceSignature, NeedsCall, declare, running_module
from littlehorse.durable.options import (
    RESULT,
)
from littlehorse.durable.signatures import (
    Inputs,
    as_passed,
    inputs_of,
    lenient_signature,
    masked_fields,
    with_mask,
)
from littlehorse.durable.written_values import workflow_defaults
from littlehorse.worker.context import WorkerContext
from littlehorse.worker.task_definition import (
    default_name,
    function_name,
    input_name,
    require_name,
)


def _name_on_server(function: Callable[..., Any], name: str | None, kind: str) -> str:
    if name is None and not getattr(function, "__name__", "").isidentifier():
        raise ValueError(f'{function_name(function)} has no name of its own: write {kind}(..., name="...")')
    given = default_name(function) if name is None else name
    require_name(definition_name(given) or given, kind)
    return definition_name(given)


class _Definition(NeedsCall, DecoratedFunction):
    """A decorated function with its name on the server."""

    __name__: str
    __qualname__: str
    is_external = False
    """Whether the function only describes a task or a workflow of another program."""
    reveals = True
    """Whether its result can stay readable although it gets a masked value. In a workflow, the code decides."""
    _searchable: frozenset[str] = frozenset()
    if TYPE_CHECKING:
        # Distinguishes definitions from plain functions for type checkers: see `client.job_call.PlainFunction`.
        __sizeof__: None  # type: ignore[assignment]

    def __init__(self, function: Callable[..., Any], name: str | None, kind: str, masked: frozenset[str]) -> None:
        if isinstance(function, _Definition) or not callable(function):
            raise TypeError(f"@{kind} takes a function, not {function!r}. Options have names: @{kind}(name=...)")
        update_wrapper(cast(Any, self), function, updated=())
        self.function = function
        """The function without the decorator."""
        self.name: str = _name_on_server(function, name, kind)
        """The name on the server."""
        for attribute in ("__name__", "__qualname__"):  # a `partial` or an instance has neither
            vars(self).setdefault(attribute, self.name)
        self._masked = masked
        self._declaring_module = running_module()
        self.overrides: dict[str, Any] = {}
        """What `with_options` has set."""
        if not isinstance(function, MethodType):
            declare(self)

    @property
    def application(self) -> str:
        """The application whose code has defined or declared this definition; empty if the application has no name."""
        return application_of(str(self.__module__)) or application_of(self._declaring_module)

    def _with(self, overrides: dict[str, Any]) -> Self:
        variant = object.__new__(type(self))
        vars(variant).update(vars(self), overrides=self.overrides | overrides)
        return variant

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name}>"

    def __reduce__(self) -> str | tuple[object, ...]:
        """Supports pickling by name, like a function. After `ask = task(...)`, that is the name of the variable."""
        for name, value in getattr(sys.modules.get(self._declaring_module), "__dict__", {}).items():
            if value is self:
                return pkgutil.resolve_name, (f"{self._declaring_module}:{name}",)
        return self.__qualname__

    @InstanceSignature
    def __signature__(self) -> Signature:
        """The resolved signature with its masks. It is computed late, since annotations may name later classes."""
        signature = lenient_signature(self.function)
        parameters = [
            each.replace(annotation=with_mask(each.annotation, input_name(each))) if each.name in self._masked else each
            for each in signature.parameters.values()
        ]
        result = signature.return_annotation
        result = with_mask(result, RESULT) if RESULT in self._masked else result
        return signature.replace(parameters=parameters, return_annotation=result)

    @cached_property
    def _passed_signature(self) -> Signature:
        """The `__signature__` with the annotations by which arguments and the result are converted and masked."""
        signature: Signature = self.__signature__
        parameters = [
            as_passed(parameter, self._masked, self._searchable) for parameter in signature.parameters.values()
        ]
        result = signature.return_annotation
        # The secrets of an external task are in its JSON.
        is_in_json = self.is_external or any(name.startswith(f"{RESULT}.") for name in self._masked)
        is_secret = is_in_json and [] in masked_paths(result, RESULT, self._masked)
        return signature.replace(
            parameters=parameters, return_annotation=with_mask(result, RESULT) if is_secret else result
        )

    @cached_property
    def _inputs(self) -> Inputs:
        # Forms show the defaults of a workflow, and the server may fill them in. So a workflow keeps every default that
        # can safely be stored.
        return inputs_of(self.function, self._passed_signature, bool(self._masked - {RESULT}), workflow_defaults)

    @cached_property
    def call_rules(self) -> CallRules:
        """What a caller must know beyond the `signature`."""
        return self._inputs.rules

    @cached_property
    def signature(self) -> Signature:
        """The parameters that are inputs, with masks as `Annotated[..., LHType]`."""
        whole = self._inputs.signature
        return whole.replace(parameters=[p for p in whole.parameters.values() if p.annotation is not WorkerContext])

    @cached_property
    def masked_fields(self) -> dict[str, object]:
        """What its schemas say about the fields that the server masks; empty if there are none."""
        paths = masked_fields(self.signature, self._masked)
        return {"masked_fields": paths} if paths else {}

    def check_call(self, args: Sequence[object], kwargs: Mapping[str, object]) -> None:
        """Raises TypeError as the function would. Only a worker can tell what a decorator accepts."""
        if not self.call_rules.is_wrapped:
            parameters = self._passed_signature.parameters.values()
            given = [parameter for parameter in parameters if parameter.annotation is not WorkerContext]
            Signature(given).bind(*args, **kwargs)

    def _with_sent_defaults(self, call: partial[Any]) -> partial[Any]:
        """Adds to a direct call the defaults that a run would send as inputs, so that they are converted too."""
        parameters = list(self.signature.parameters.values())
        sent = {
            parameter.name: parameter.default
            for position, parameter in enumerate(parameters)
            if parameter.default is not parameter.empty and not self.call_rules.marks_omission(parameter.name)
            if parameter.kind is parameter.KEYWORD_ONLY or position >= len(call.args)
            if parameter.kind is not parameter.POSITIONAL_ONLY
        }
        return partial(call.func, *call.args, **sent | call.keywords)

    @property
    def result_type(self) -> Any:
        """The annotation of the result; Any if there is none."""
        annotation = self.signature.return_annotation
        return Any if annotation in (Signature.empty, None, type(None)) else annotation


def validated_inputs(definition: _Definition) -> list[Parameter]:
    """Returns the inputs whose validators a worker applies where they enter (03/E-8050)."""
    found = [
        parameter for parameter in definition.signature.parameters.values() if has_validators(parameter.annotation)
    ]
    return [] if found and validates_itself(definition.function) else found
