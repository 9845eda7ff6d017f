"""Refuses a call with a value that an event has changed, and passes signatures between runs (06/E-8112, E-8114)."""

from __future__ import annotations

import dataclasses
import hashlib
import json
from collections.abc import Iterator
from types import CellType
from typing import TypedDict

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationResult, OperationOutcome
from littlehorse._definitions.spec_extensions import RETURN_NODE
from littlehorse.durable.activation.signed_values import bindings, forms
from littlehorse.durable.activation.signed_values.bindings import WHOLE
from littlehorse.durable.activation.signed_values.detours import Argument, Detour, find_detours, is_steered
from littlehorse.durable.activation.signed_values.watcher import Watcher
from littlehorse.durable.activation.steps import MAIN_BRANCH
from littlehorse.durable.format.nodes import CHILD, RENEW, SEND, START, TASK
from littlehorse.durable.machine.operations import Call, Operation
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.watches import Binding, Digests, SignedValue

CHECKED_KINDS = (TASK, CHILD, START, SEND, RENEW)


class UnsignedCall(Fault):
    """A call would use values that have changed since their signatures. `values` has their names by their digests."""

    def __init__(self, text: str, values: dict[str, str]) -> None:
        super().__init__(text)
        self.values = values


class _SignedInput(TypedDict):
    """A signed value in an input of a child or of the next generation."""

    parameter: str
    keys: list[str | int]
    digests: Digests
    cause: str
    is_used: bool
    signed: SignedValue


class _Passed(TypedDict):
    """The JSON in `BranchStep.signed_values`. Open runs have it, so it only grows."""

    inputs: list[_SignedInput]
    for_parent: list[SignedValue]


def _arguments(watcher: Watcher, call: Call, node: str) -> list[Argument]:
    given = call.args or ()
    names = ["content"] if call.kind == SEND else [name for name, *_ in call.target.parameters]
    extra = (("", value) for value in given[len(names) :] if call.kind != SEND)
    named = (*zip(names, given, strict=False), *extra, *(call.kwargs or {}).items())
    return [Argument(name, value, set(watcher.sources_of_argument(node, name))) for name, value in named]


def check_call(watcher: Watcher, call: Call, node: str) -> None:
    """Compares the signed values before a call, and prepares those that its step passes on. Raises UnsignedCall."""
    if passed := _passed_with(watcher, call, node):
        watcher.watch.for_steps[0 if call.kind == RENEW else scope.loop.count + 1] = passed


def _passed_with(watcher: Watcher, call: Call, node: str) -> bytes:
    watch, arguments = watcher.watch, _arguments(watcher, call, node)
    for binding in watch.bindings:
        watcher.compare(binding, watcher.running_event(binding))
    watcher.compare_relatives()
    if (record := watcher.call_of(call)) is not None:
        record.operation = scope.loop.count + 1
    # A child or the next generation may have the value signed again.
    may_sign = record is not None or call.kind == RENEW
    found = find_detours(watcher, node, arguments, may_sign)
    detours = [it for it in found if _report_detour(watcher, it) and not may_sign]
    if call.kind == RENEW:
        inputs = [it for binding in watch.bindings for it in _renewed(watcher, binding, arguments)]
        return _encoded(inputs, watch.for_parent)
    inputs, refused = [], []
    for binding in watch.bindings:
        users = [it for it in arguments if binding.has_changed and _uses_change(watcher, binding, it)]
        if record is None and binding.has_changed and binding.cause and is_steered(watcher, binding, node):
            users = users or [Argument("", None, set())]
        is_void = bool(binding.cause) and not binding.is_rejected
        if users and is_void and _change_digest(binding) in watcher.request.overridden_values:
            _report_late(watcher, binding)
            bindings.accept_present(binding)
            binding.deviations = ()
        elif users and record is not None:  # the child may have it signed again
            inputs += [_input(binding, it, keys) for it in users for keys in _places(it, binding.latest)]
            refused += [binding] if is_void and not all(_places(it, binding.latest) for it in users) else []
        elif users and not (binding.is_unreported and node in watcher.program.facts.get("before_forms", ())):
            _report_late(watcher, binding)
            refused += [binding] if is_void else []
        for argument in arguments:
            if not argument.sources.isdisjoint((*binding.sources, binding.form_source)):
                binding.is_used = True
                if not binding.is_past and node not in binding.nodes:
                    binding.nodes += (node,)
                places = _places(argument, binding.digests[WHOLE]) if call.kind == CHILD else ()
                inputs += [_input(binding, argument, keys) | {"cause": ""} for keys in places]
    if refused or detours:
        raise _refusal(call, [*(Detour(it, is_certain=True) for it in refused), *detours])
    return _encoded(inputs, [])


def _report_detour(watcher: Watcher, detour: Detour) -> bool:
    """Adds a detour to the changes of its signature. Returns whether the call must be refused."""
    binding = detour.binding
    assert binding.signed is not None
    watcher.report(binding, binding.signed["watch_id"], binding.name, "" if detour.is_outdated else binding.cause)
    is_overridden = _change_digest(binding) in watcher.request.overridden_values
    return detour.is_certain and not binding.is_rejected and not is_overridden


def _places(argument: Argument, digest: str) -> list[bindings.Keys]:
    return list(bindings.keys_of(argument.digests, digest)) if argument.name else []


def _report_late(watcher: Watcher, binding: Binding) -> None:
    if binding.is_unreported and binding.signed is not None:
        watcher.report(binding, binding.signed["watch_id"], binding.signed["name"], binding.cause)


def _uses_change(watcher: Watcher, binding: Binding, argument: Argument) -> bool:
    """Returns whether an argument may have or derive from the new value of a binding."""
    events = watcher.arrived_sources(binding).keys()
    if variable := watcher.variable_of(binding):
        is_derived = variable in argument.sources
    else:  # the flows do not have the variables of helpers, but what these derive from
        is_derived = not watcher.origins(argument.sources).isdisjoint(events or binding.sources)
    if not (is_derived or not argument.sources.isdisjoint(events)):
        return False
    whole = argument.digests.get(WHOLE)
    if whole == binding.digests[WHOLE]:
        return False
    present = bindings.present_digests(binding)
    changed = {digest for keys, digest in present.items() if binding.digests.get(keys) != digest}
    if any(any(True for _ in bindings.keys_of(argument.digests, digest)) for digest in changed):
        return True
    return is_derived and whole not in _unchanged_parts(binding, present)


def _unchanged_parts(binding: Binding, present: Digests) -> set[str]:
    """Returns the digests of the parts of a variable that are not signed, or that still have their signed values."""
    path = [*binding.fields, *binding.keys]
    found = {digest for keys, digest in present.items() if binding.digests.get(keys) == digest}
    of_variable = bindings.digests_of_value(binding.objects[0]) if binding.objects else {}
    if json.dumps(path) in of_variable:  # otherwise the value is a property, which may read any field
        for keys, digest in of_variable.items():
            if any(own != other for own, other in zip(path, json.loads(keys), strict=False)):
                found.add(digest)
    return found


def _change_digest(binding: Binding) -> str:
    assert binding.signed is not None
    return hashlib.sha256(f"{binding.signed['signer']} {binding.digests[WHOLE]} {binding.latest}".encode()).hexdigest()


def _refusal(call: Call, detours: list[Detour]) -> UnsignedCall:
    refused = [it.binding for it in detours]
    first, callee = refused[0], getattr(call.target, "__name__", call.target)
    assert first.signed is not None
    signer, shown = first.signed["signer"], first.signed["name"]
    if detours[0].is_outdated:
        reason = f"{first.name} comes from a value that {shown} had before {signer} signed it"
    else:
        reason = f"{first.name} was changed by {first.cause} after {signer} had signed it"
        if detours[0].is_relative:
            reason = f"{first.name} was changed by {first.cause}, but {signer} has signed {shown} without that change"
    return UnsignedCall(
        f"{reason}, so {callee} was not called with it. Start a new run, rerun from before {signer}'s form, or rescue "
        "the run with --override-signatures",
        {_change_digest(binding): binding.signed["name"] for binding in refused if binding.signed},
    )


def _input(binding: Binding, argument: Argument, keys: bindings.Keys) -> _SignedInput:
    assert binding.signed is not None
    return _SignedInput(
        parameter=argument.name,
        keys=list(keys),
        digests=binding.digests,
        cause=binding.cause,
        is_used=binding.is_used,
        signed=binding.signed,
    )


def _renewed(watcher: Watcher, binding: Binding, arguments: list[Argument]) -> Iterator[_SignedInput]:
    """Yields where the next generation has a signed value, or what has taken its place."""
    variable = watcher.variable_of(binding)
    for argument in arguments:
        if argument.name == variable:
            # After a call with the signed value, another value is the next round, and the export only names it.
            given = dataclasses.replace(binding, sources=tuple(argument.sources))
            event = "" if binding.is_used else next(iter(watcher.arrived_sources(given).values()), "")
            yield _input(binding, argument, (*binding.fields, *binding.keys)) | {"cause": binding.cause or event}
        elif not argument.sources.isdisjoint((*binding.sources, binding.form_source)):
            for digest in dict.fromkeys((binding.digests[WHOLE], binding.latest)):
                yield from (_input(binding, argument, keys) for keys in _places(argument, digest))


def _encoded(inputs: list[_SignedInput], for_parent: list[SignedValue]) -> bytes:
    # `distinct` applies only within one generation of one run.
    inputs = [it | {"signed": it["signed"] | {"distinct": ""}} for it in inputs]
    for_parent = [it | {"distinct": ""} for it in for_parent]
    return json.dumps(_Passed(inputs=inputs, for_parent=for_parent)).encode() if inputs or for_parent else b""


def add_to_result(watcher: Watcher, result: ActivationResult, is_over: bool) -> None:
    """Adds the changes of an activation to its result, and the signed values to its steps."""
    passed = watcher.watch.for_steps
    for step in result.steps:
        if step.node_name == RETURN_NODE:
            step.signed_values = _encoded([], watcher.watch.for_parent)
        elif step.operation or (is_over and step.branch == MAIN_BRANCH):
            step.signed_values = passed.pop(step.operation, b"")
    result.signed_changes.extend(watcher.changes)
    watcher.forget_ended()


def bind_inputs(watcher: Watcher, cells: dict[str, CellType]) -> None:
    """Binds the inputs of a new run or generation that people have signed before it began."""
    passed: _Passed = json.loads(watcher.request.signed_values)
    watcher.watch.for_parent = passed["for_parent"]
    for given in passed["inputs"]:
        if (name := given["parameter"]) in cells:
            binding = watcher.new_binding(name, cells[name])
            binding.keys, binding.digests, binding.signed = tuple(given["keys"]), given["digests"], given["signed"]
            binding.latest, binding.sources = (
                bindings.present_digests(binding)[WHOLE],
                watcher.sources_of_variable(name),
            )
            binding.is_inherited, binding.is_used = True, given["is_used"]
            binding.is_unreported = binding.has_changed
            binding.cause = given["cause"] if binding.has_changed else ""
            watcher.watch.bindings.append(binding)


def on_child_result(watcher: Watcher, operation: Operation, outcome: OperationOutcome) -> None:
    """Binds the variables whose values people have signed in a child run."""
    passed: _Passed = json.loads(outcome.signed_values)
    forms.remember_for_parent(watcher, passed["for_parent"])
    record = next((it for it in watcher.watch.calls if not it.is_form and it.operation == operation.number), None)
    if record is not None:
        sources, own = watcher.sources_of_argument(operation.node, ""), watcher.masks.source_of(operation.node)
        handed = [*record.bindings, *record.outer]
        for signed in passed["for_parent"]:
            forms.add_bindings(watcher, forms.bound_in_callers(watcher, signed, handed, sources, own))
