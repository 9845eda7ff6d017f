"""Turns a Python call into the inputs of the contract, and back (04/E-3300 to E-3303, decision 076).

    @task
    @set_tenant
    def scan(provider: str, depth: int = DEPTH): ...

    await scan(provider="aws", tenant_id="acme")

The TaskDef has the inputs `provider` and `depth`. This call gives `provider` its value, and marks `depth` as *omitted*.
What remains is its *argument binding*, which travels as one further input:

    {"positional": 0, "keywords": ["provider", "tenant_id"], "kwargs": {"tenant_id": "acme"}}

Only decorators, `*args` and `**kwargs` can tell two argument bindings apart, so the calls of other functions have none.

The caller divides a call with `CallRules.split`, and the worker puts it together again with `joined`. If a decorator
gets the call (`is_wrapped`), an argument that does not fit its parameter is no error, because the decorator may replace
it. Such an argument travels in the binding instead of its input.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from inspect import Parameter
from types import NoneType
from typing import Any, Final, NamedTuple, NotRequired, TypedDict, TypeVar, cast

from littlehorse._definitions.spec_extensions import is_resumable
from littlehorse._values.notes.format import notes_of, with_notes
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.common_wfspec_pb2 import VariableAssignment
from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.model.wf_spec_pb2 import ThreadVarDef, WfRunVariableAccessLevel, WfSpec

T = TypeVar("T")

BINDING_INPUT: Final = "call-spelling"
"""Name of the input with the argument binding. No parameter of a Python function can have it."""

BINDING_FUNCTION: Final = "spelling"
"""The server's function that tells the argument binding in a TASK node from the inputs of the TaskDef."""

BINDING_ANNOTATION: Final = dict[str, Any]
"""The annotation by which an argument binding is written and read."""

USUAL_BINDING: Final = VariableValue(json_obj="{}")

WORKER_DEFAULT: Final = "<the default of the worker>"
"""Makes a parameter optional in stored code. No call passes it."""

_OMITTED_NOTES = b"dnull"
"""The type notes that mark an input as omitted: the kind `d`, which is used for nothing else, and the empty note
`null`. The clients of all releases can read a value with these notes."""


class _Omitted(enum.Enum):
    OMITTED = enum.auto()


OMITTED: Final = _Omitted.OMITTED
"""What a worker has read for an argument that the call has left out."""


class ArgumentBinding(TypedDict, total=False):
    """How a call was written. An empty binding is the *usual* call, which passes all that it can by position."""

    positional: int
    """The number of inputs that were passed by position."""
    args: list[object]
    """The positional arguments that follow them."""
    keywords: list[str]
    """The order of the keyword arguments."""
    kwargs: dict[str, object]
    """The keyword arguments without an input."""


class StoredCallRules(TypedDict):
    """`CallRules` in a bundle, and in the schemas of a task."""

    worker_defaults: list[str]
    is_spelled: bool
    is_wrapped: bool
    is_masked: bool
    positions: int
    owner_defaults: NotRequired[list[str]]
    unvalidated_defaults: NotRequired[list[str]]


class Arguments(NamedTuple):
    """The arguments of a Python call."""

    args: Sequence[object]
    kwargs: Mapping[str, object]


class SplitCall[T](NamedTuple):
    """The inputs that a call gives, by the names of their parameters, and its argument binding."""

    inputs: dict[str, T]
    argument_binding: ArgumentBinding


@dataclass(frozen=True, slots=True)
class CallRules:
    """What a caller must know about a function beyond its inputs."""

    worker_defaults: tuple[str, ...] = ()
    """The parameters whose defaults may differ between machines. They are neither stored nor sent."""
    needs_binding: bool = False
    """Whether its calls have an argument binding."""
    is_wrapped: bool = False
    """Whether a decorator gets the call, so that only making the call shows whether it is valid."""
    is_masked: bool = False
    """Whether the arguments in an argument binding are masked."""
    positions: int = 0
    """The number of inputs to which the first positional arguments of a call with a binding belong."""
    owner_defaults: tuple[str, ...] = ()
    """The parameters whose defaults a caller leaves to another application, of which it has only a copy."""
    unvalidated_defaults: tuple[str, ...] = ()
    """The parameters whose validators get a given argument, but not the default, even if the two are equal."""

    def to_stored(self) -> StoredCallRules:
        """Returns the rules as JSON."""
        stored = StoredCallRules(
            worker_defaults=list(self.worker_defaults),
            is_spelled=self.needs_binding,
            is_wrapped=self.is_wrapped,
            is_masked=self.is_masked,
            positions=self.positions,
        )
        if self.owner_defaults:
            stored["owner_defaults"] = list(self.owner_defaults)
        if self.unvalidated_defaults:
            stored["unvalidated_defaults"] = list(self.unvalidated_defaults)
        return stored

    @classmethod
    def from_stored(cls, stored: StoredCallRules | None) -> CallRules:
        """Reverses `to_stored`. Nothing is stored for PLAIN_CALLS."""
        if stored is None:
            return PLAIN_CALLS
        return cls(
            worker_defaults=tuple(stored["worker_defaults"]),
            needs_binding=stored["is_spelled"],
            is_wrapped=stored["is_wrapped"],
            is_masked=stored["is_masked"],
            positions=stored["positions"],
            owner_defaults=tuple(stored.get("owner_defaults", ())),
            unvalidated_defaults=tuple(stored.get("unvalidated_defaults", ())),
        )

    def marks_omission(self, name: str) -> bool:
        """Returns False if the function cannot tell an omitted argument from the default that a caller sends."""
        return self.is_wrapped or name in (*self.worker_defaults, *self.owner_defaults, *self.unvalidated_defaults)

    def has_stored_default(self, parameter: Parameter) -> bool:
        """Returns whether an input shows the default of its parameter while the argument is omitted."""
        return parameter.default is not Parameter.empty and parameter.name not in self.worker_defaults

    def passed_result(self, annotation: object) -> object:
        """Returns the annotation by which a result travels. A decorator may add one to a function that has none."""
        return Parameter.empty if self.is_wrapped and annotation in (None, NoneType) else annotation

    def split(
        self, parameters: Sequence[Parameter], call: Arguments, write: Callable[[Parameter, object], T]
    ) -> SplitCall[T]:
        """Divides a call with a binding. Raises what `write` raises, unless a decorator may replace the argument."""
        count = self._matched_positions(parameters, call)
        inputs = self._written(parameters[:count], call.args[:count], write)
        argument_binding = ArgumentBinding(positional=len(inputs))
        if call.args[len(inputs) :]:
            argument_binding["args"] = list(call.args[len(inputs) :])
        named = _by_keyword(parameters[len(inputs) :])
        for keyword, value in call.kwargs.items():
            written = self._written([named[keyword]], [value], write) if keyword in named else {}
            inputs |= written
            argument_binding.setdefault("keywords", []).append(keyword)
            if not written:
                argument_binding.setdefault("kwargs", {})[keyword] = value
        return SplitCall(
            inputs, ArgumentBinding() if self._is_usual(argument_binding, parameters) else argument_binding
        )

    def _matched_positions(self, parameters: Sequence[Parameter], call: Arguments) -> int:
        """Returns how many positional arguments are inputs.

        It is 0 if the call does not fit the signature below its decorator. The decorator then adds or takes an
        argument, so the position of an argument does not tell its parameter.
        """
        count = min(len(call.args), self.positions)
        if not self.is_wrapped:
            return count
        is_repeated = not call.kwargs.keys().isdisjoint(_by_keyword(parameters[:count]))
        required = [parameter.name for parameter in parameters[count : self.positions] if _is_required(parameter)]
        is_complete = call.kwargs.keys() >= set(required)
        return count if count == len(call.args) and is_complete and not is_repeated else 0

    def _written(
        self, parameters: Sequence[Parameter], values: Sequence[object], write: Callable[[Parameter, object], T]
    ) -> dict[str, T]:
        """Returns the inputs for some arguments, or an empty dict if all of them must travel in the binding instead."""
        pairs = zip(parameters, values, strict=True)
        if self.is_wrapped and any(value is None and null_selects_default(parameter) for parameter, value in pairs):
            return {}
        try:
            return {parameter.name: write(parameter, values[index]) for index, parameter in enumerate(parameters)}
        except Exception:
            if not self.is_wrapped:
                raise
            return {}  # the binding takes them as they are, and its writer refuses what cannot be passed at all

    def _is_usual(self, argument_binding: ArgumentBinding, parameters: Sequence[Parameter]) -> bool:
        if has_arguments(argument_binding):
            return False
        keyword_only = [parameter.name for parameter in parameters if parameter.kind is Parameter.KEYWORD_ONLY]
        keywords = argument_binding.get("keywords", [])
        return not self.is_wrapped or keywords == [name for name in keyword_only if name in keywords]


PLAIN_CALLS: Final = CallRules()
"""The rules of most functions: the caller gives each input a value, and nothing else travels."""


def _is_required(parameter: Parameter) -> bool:
    return parameter.default is Parameter.empty


def null_selects_default(parameter: Parameter) -> bool:
    """Returns whether NULL is no value of an input, and so stands for its default."""
    from littlehorse._values.notes.annotations import AnyArgument  # slow to import, and servers never need it
    from littlehorse._values.passing.annotations import is_optional

    allows_none = parameter.default is None or parameter.annotation is AnyArgument or is_optional(parameter.annotation)
    return not (allows_none or _is_required(parameter))


def _by_keyword(parameters: Sequence[Parameter]) -> dict[str, Parameter]:
    return {parameter.name: parameter for parameter in parameters if parameter.kind is not Parameter.POSITIONAL_ONLY}


def has_arguments(argument_binding: ArgumentBinding) -> bool:
    """Returns whether an argument binding holds values."""
    return "args" in argument_binding or "kwargs" in argument_binding


def joined(parameters: Sequence[Parameter], values: Sequence[object], argument_binding: ArgumentBinding) -> Arguments:
    """Reverses `CallRules.split`. `values` has one value, or OMITTED, for each parameter."""
    args: list[object] = []
    kwargs: dict[str, object] = {}
    count = argument_binding.get(
        "positional", sum(parameter.kind is not Parameter.KEYWORD_ONLY for parameter in parameters)
    )
    for position, (parameter, value) in enumerate(zip(parameters, values, strict=True)):
        if value is OMITTED:
            continue
        if position == len(args) < count or parameter.kind is Parameter.POSITIONAL_ONLY:
            args += [skipped.default for skipped in parameters[len(args) : position] if not _is_required(skipped)]
            args.append(value)
        else:
            kwargs[parameter.name] = value
    kwargs = argument_binding.get("kwargs", {}) | kwargs
    ordered = {keyword: kwargs[keyword] for keyword in argument_binding.get("keywords", ()) if keyword in kwargs}
    return Arguments([*args, *argument_binding.get("args", ())], ordered | kwargs)


def checked_binding(data: object) -> ArgumentBinding:
    """Returns what was read from the input BINDING_INPUT. Raises ValueError, since any client may have written it."""
    classes = {"positional": int, "args": list, "keywords": list, "kwargs": dict}
    if data is None:
        return ArgumentBinding()
    if not isinstance(data, dict) or any(type(part) is not classes.get(key) for key, part in data.items()):
        raise ValueError(f"{BINDING_INPUT} must be an object with {', '.join(classes)}")
    if not all(isinstance(keyword, str) for keyword in (*data.get("keywords", ()), *data.get("kwargs", ()))):
        raise ValueError(f"the keywords in {BINDING_INPUT} must be strings")
    return cast(ArgumentBinding, data)


def as_omitted(shown: VariableValue | None = None) -> VariableValue:
    """Returns the input for an omitted argument. People and limits see the `shown` default, or else NULL."""
    marked = VariableValue()
    if shown is not None:
        marked.CopyFrom(shown)
        marked.DiscardUnknownFields()
    return with_notes(marked, _OMITTED_NOTES)


def is_omitted(value: VariableValue) -> bool:
    """Returns whether an input stands for an omitted argument."""
    return notes_of(value) == _OMITTED_NOTES


def is_binding(assignment: VariableAssignment) -> bool:
    """Returns whether an assignment of a TASK node is the argument binding of its call."""
    return assignment.format_string.format.literal_value.bytes == BINDING_FUNCTION.encode()


def binding_variable(is_masked: bool) -> ThreadVarDef:
    """Returns the input BINDING_INPUT of a WfSpec. Schedules, `lh` and other programs omit it, and so pass keywords."""
    declared = ThreadVarDef(access_level=WfRunVariableAccessLevel.PRIVATE_VAR)
    declared.var_def.name = BINDING_INPUT
    declared.var_def.type_def.primitive_type = VariableType.JSON_OBJ
    declared.var_def.type_def.masked = is_masked
    declared.var_def.default_value.json_obj = '{"positional":0}'
    return declared


def rules_by_name(spec: WfSpec) -> CallRules:
    """Returns the rules for a caller that has only the WfSpec. They keep any call intact, and check nothing."""
    variables = spec.thread_specs[spec.entrypoint_thread_name].variable_defs
    for variable in variables:
        if variable.var_def.name == BINDING_INPUT:
            is_masked = variable.var_def.type_def.masked
            return CallRules(needs_binding=True, is_wrapped=True, is_masked=is_masked, positions=len(variables))
    return PLAIN_CALLS


def omitted_inputs(spec: WfSpec) -> dict[str, VariableValue]:
    """Returns the required inputs of a function that needs a binding as omitted: its decorator may supply them."""
    if not spec.thread_specs or not rules_by_name(spec).needs_binding:
        return {}
    variables = spec.thread_specs[spec.entrypoint_thread_name].variable_defs
    return {variable.var_def.name: as_omitted() for variable in variables if variable.required}


def keywords_as_inputs(keywords: Mapping[str, object], spec: WfSpec) -> dict[str, object]:
    """Returns the inputs of a start by name. If its function needs a binding, it may have more or fewer keywords."""
    if not rules_by_name(spec).needs_binding:
        return dict(keywords)
    variables = spec.thread_specs[spec.entrypoint_thread_name].variable_defs
    inputs: dict[str, object] = {**omitted_inputs(spec)}
    declared = {variable.var_def.name for variable in variables if not _is_local(variable, spec)}
    inputs |= {name: value for name, value in keywords.items() if name in declared}
    if further := {name: value for name, value in keywords.items() if name not in declared}:
        inputs[BINDING_INPUT] = ArgumentBinding(positional=0, keywords=list(keywords), kwargs=further)
    return inputs


def _is_local(variable: ThreadVarDef, spec: WfSpec) -> bool:
    """Returns whether a variable shows a local variable of a Python workflow, and so is not an input."""
    return is_resumable(spec) and not variable.required and not variable.var_def.HasField("default_value")
