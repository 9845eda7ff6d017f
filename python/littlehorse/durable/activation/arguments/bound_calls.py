"""Builds the inputs of a call that has an argument binding, or defaults that belong to workers.

A plain call has one input for each parameter. That is not enough for a function with `*args` or a decorator, so such a
call also sends an argument binding. And a default such as `key=os.environ["KEY"]` must come from the worker that
executes the call, so its input is only marked as omitted.
"""

from __future__ import annotations

import inspect
from inspect import Parameter

from littlehorse._definitions.calls import (
    BINDING_ANNOTATION,
    BINDING_INPUT,
    ArgumentBinding,
    Arguments,
    SplitCall,
    as_omitted,
    has_arguments,
)
from littlehorse._values.compiled import converter_for
from littlehorse.durable.activation.boundaries import converting
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.plan import CallPlan
from littlehorse.durable.activation.worker_supplied import MissingVariable
from littlehorse.durable.machine.operations import TASK, Call
from littlehorse.durable.machine.scope import scope
from littlehorse.model import VariableValue

Input = tuple[str, bytes, bool]
"""The name and the serialized value of an input, and whether it is masked."""


def inputs_by_rules(call: Call, plan: CallPlan, masks: Masks) -> list[Input]:
    """Returns the inputs in their order, and then the binding. Raises TypeError as the function would, and Fault."""
    writer = _Writer(call, plan, masks)
    given, argument_binding = writer.split()
    inputs = [given.get(name) or writer.omitted(parameter) for name, parameter in plan.signature.parameters.items()]
    if plan.rules.needs_binding:
        inputs.append(writer.argument_binding(argument_binding))
    return list(filter(None, inputs))


class _Writer:
    """Writes the inputs of one call."""

    def __init__(self, call: Call, plan: CallPlan, masks: Masks) -> None:
        self._call = call
        self._plan = plan
        self._masks = masks
        self._arguments = {argument.name: argument for argument in plan.arguments}

    def split(self) -> SplitCall[Input]:
        """Divides the arguments into serialized inputs, by the names of their parameters, and the argument binding."""
        call = Arguments(self._call.args or (), self._call.kwargs or {})
        parameters = self._plan.signature.parameters
        rules = self._plan.rules
        if rules.needs_binding:
            return rules.split(list(parameters.values()), call, self._written if rules.is_wrapped else self._given)
        try:
            bound = self._plan.signature.bind(*call.args, **call.kwargs).arguments
        except TypeError as error:
            raise TypeError(f"{self._call.target.__name__}() {error}") from None
        return SplitCall(
            {name: self._given(parameters[name], value) for name, value in bound.items()}, ArgumentBinding()
        )

    def omitted(self, parameter: Parameter) -> Input | None:
        """Returns the input for an argument that the call omits; None if the WfSpec of a child run has the default."""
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

    def argument_binding(self, argument_binding: ArgumentBinding) -> Input:
        values = [*argument_binding.get("args", ()), *argument_binding.get("kwargs", {}).values()]
        is_masked = has_arguments(argument_binding) and (
            self._plan.rules.is_masked or self._is_masked(BINDING_INPUT, values)
        )
        what = f"an argument of {self._call.target.__name__}"
        with converting(f"{what} cannot be stored", is_masked):
            return (
                BINDING_INPUT,
                converter_for(BINDING_ANNOTATION).step_argument_writer(what)(argument_binding),
                is_masked,
            )

    def _is_masked(self, name: str, value: object) -> bool:
        return self._masks.is_active and self._masks.hides_argument(self._plan.node, name, value)

    def _written(self, parameter: Parameter, value: object) -> Input:
        """Serializes an argument, and lets any error of the conversion propagate."""
        argument = self._arguments[parameter.name]
        return argument.input_name, argument.write(value), self._is_masked(parameter.name, value)

    def _given(self, parameter: Parameter, value: object) -> Input:
        """Serializes an argument. Raises Fault if it cannot be converted."""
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
