"""Gives the inputs for the call of a task or a workflow that has a spelling, or defaults that belong to workers."""

from __future__ import annotations

import inspect
from inspect import Parameter

from littlehorse.definitions.calls import (
    SPELLING,
    SPELLING_ANNOTATION,
    Arguments,
    Spelling,
    SplitCall,
    as_omitted,
    has_arguments,
)
from littlehorse.durable.activation.borders import converting
from littlehorse.durable.activation.live import MissingVariable
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.plan import CallPlan
from littlehorse.durable.machine.operations import TASK, Call
from littlehorse.durable.machine.scope import scope
from littlehorse.model import VariableValue
from littlehorse.values.compiled import converter_for

Input = tuple[str, bytes, bool]
"""The name and the serialized value of an input, and whether it is masked."""


def inputs_by_rules(call: Call, plan: CallPlan, masks: Masks) -> list[Input]:
    """Returns the inputs in their order, and then the spelling. Raises TypeError as the function would, and Fault."""
    writer = _Writer(call, plan, masks)
    given, spelling = writer.split()
    inputs = [given.get(name) or writer.omitted(parameter) for name, parameter in plan.signature.parameters.items()]
    if plan.rules.is_spelled:
        inputs.append(writer.spelling(spelling))
    return list(filter(None, inputs))


class _Writer:
    """Writes the inputs of one call."""

    def __init__(self, call: Call, plan: CallPlan, masks: Masks) -> None:
        self._call = call
        self._plan = plan
        self._masks = masks
        self._arguments = {argument.name: argument for argument in plan.arguments}

    def split(self) -> SplitCall[Input]:
        call = Arguments(self._call.args or (), self._call.kwargs or {})
        parameters = self._plan.signature.parameters
        rules = self._plan.rules
        if rules.is_spelled:
            return rules.split(list(parameters.values()), call, self._written if rules.is_wrapped else self._given)
        try:
            bound = self._plan.signature.bind(*call.args, **call.kwargs).arguments
        except TypeError as error:
            raise TypeError(f"{self._call.target.__name__}() {error}") from None
        return SplitCall({name: self._given(parameters[name], value) for name, value in bound.items()}, Spelling())

    def omitted(self, parameter: Parameter) -> Input | None:
        """Returns the input for an argument that the call lacks; None if the WfSpec of a child has it."""
        rules = self._plan.rules
        has_default = parameter.default is not Parameter.empty
        if has_default and not rules.marks_omission(parameter.name):
            return self._given(parameter, parameter.default)
        if self._plan.is_external:
            return self._given(parameter, self._own_default(parameter.name))
        if has_default and self._call.kind != TASK:
            return None
        argument = self._arguments[parameter.name]
        shown = self._given(parameter, parameter.default)[1] if rules.has_stored_default(parameter) else b""
        return argument.input_name, as_omitted(VariableValue.FromString(shown)).SerializeToString(), False

    def spelling(self, spelling: Spelling) -> Input:
        values = [*spelling.get("args", ()), *spelling.get("kwargs", {}).values()]
        is_masked = has_arguments(spelling) and (self._plan.rules.is_masked or self._is_masked(SPELLING, values))
        what = f"an argument of {self._call.target.__name__}"
        with converting(f"{what} cannot be stored", is_masked):
            return SPELLING, converter_for(SPELLING_ANNOTATION).argument_writer(what)(spelling), is_masked

    def _is_masked(self, name: str, value: object) -> bool:
        return self._masks.is_active and self._masks.hides_argument(self._plan.node, name, value)

    def _written(self, parameter: Parameter, value: object) -> Input:
        argument = self._arguments[parameter.name]
        return argument.input_name, argument.write(value), self._is_masked(parameter.name, value)

    def _given(self, parameter: Parameter, value: object) -> Input:
        problem = f"{self._arguments[parameter.name].description} cannot be stored"
        with converting(problem, self._is_masked(parameter.name, value)):
            return self._written(parameter, value)

    def _own_default(self, name: str) -> object:
        """Returns this worker's default for an external task, whose own program does not know it."""
        original = scope.host.original_of(self._call.target)
        parameter = None if original is None else inspect.signature(original).parameters.get(name)
        if parameter is None or parameter.default is Parameter.empty:
            raise MissingVariable(f"The worker's code has no default for {self._arguments[name].description}")
        return parameter.default
