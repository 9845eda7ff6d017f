"""Rewrites the state of a run for another version: it is written with the names of that version, and loaded again.

`migrate` answers the server's request for a migration. It pairs the functions and awaits of both versions (`Pairs`),
writes the run's objects as rows through a `Translation`, and loads these rows with the new version. If a step of this
raises CannotMove, the answer is a refusal, and the run stays as it is.
"""

from __future__ import annotations

import functools
from collections.abc import Collection, Sequence

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ActivationVariable,
    MigrationResult,
)
from littlehorse._definitions.calls import BINDING_INPUT, as_omitted, is_omitted
from littlehorse._values.compiled import converter_for
from littlehorse._values.schemas import schema_of
from littlehorse._values.schemas.comparison import Difference, Kind, differences
from littlehorse._values.schemas.edits import renamed_path
from littlehorse.durable.activation.execution import catch_up
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.signed_values.bindings import after_migration
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.format.flows import FIELD_SEPARATOR
from littlehorse.durable.format.nodes import TASK
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import Definition, Operation
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.migration.listeners import add_handlers
from littlehorse.durable.migration.objects import CannotMove, require_no_rename
from littlehorse.durable.migration.origins import origin_of_arguments
from littlehorse.durable.migration.pairs import Pairs
from littlehorse.durable.migration.translation import Translation, definitions_of
from littlehorse.durable.state.heap import Heap
from littlehorse.durable.state.loading import DamagedRows, reading_rows
from littlehorse.model import VariableValue

_MISREAD = (Kind.REFUSED, Kind.DEFAULTED)
"""The differences between two types for which the new code would refuse a result, or would fill in a default."""


@functools.lru_cache(maxsize=4)
def _pairs(old: Program, new: Program, plan: frozenset[tuple[str, str]]) -> Pairs:
    return Pairs(old.bundle, new.bundle, dict(plan))


def migrate(state: RunState, request: ActivationRequest, program: Program) -> ActivationResult:
    """Returns the answer to a request for a migration. The state must be discarded."""
    pairs = _pairs(state.program, program, frozenset(request.migration.nodes.items()))
    result = ActivationResult()
    try:
        catch_up(state, request)
        # A replay needs no such check, because it gives the recorded results to the new code in any case.
        if not request.migration.HasField("replay"):
            _require_readable_outcomes(state, program, request.migration.retried)
        outdated = [number for number in request.migration.retried if _is_outdated(state, request, number, pairs)]
        translation = Translation(state, program, pairs)
        moved = _translated(state, program, translation)
        if translation.extended_frames:
            add_handlers(moved, request, translation.extended_frames)
        after_migration(moved.loop)
        moved.write()
        moved.add_change(result)
    except (CannotMove, Fault) as error:
        return refusal(str(error))
    except DamagedRows as error:
        return refusal(f"Its objects do not fit their new classes: {error}")
    finally:
        scope.reset()
    answer = MigrationResult(
        places=translation.call_sites,
        operation=request.migration.shortcut.operation,
        outdated=outdated,
        nodes=_new_nodes(pairs),
    )
    result.migration.CopyFrom(answer)
    return result


def refusal(reason: str) -> ActivationResult:
    """Returns the answer that leaves a run on its version."""
    return ActivationResult(migration={"refusal": f"{reason}."})


def _translated(state: RunState, program: Program, translation: Translation) -> RunState:
    heap = Heap(translation)
    rows = heap.write_all(state.loop)
    if heap.lost:
        raise CannotMove(f"It holds {min(heap.lost.values())}, which has no counterpart")
    moved = RunState(program)
    with reading_rows():
        moved.loop = moved.heap.load(rows)
    originals = heap.objects()
    for number, copy in moved.heap.objects().items():
        translation.complete(originals[number], copy)
    moved.notes = state.notes
    _rename_masked_fields(moved)
    return moved


def _rename_masked_fields(state: RunState) -> None:
    """Lets the masks of the inputs follow renamed fields. An input that lacks a masked path is masked as a whole."""
    masks = state.notes.get("partly", {})
    for _, _, input_name, annotation, *_ in state.program.signature.parameters:
        if (mask := masks.get(input_name)) is not None:
            schemas = [schema_of(annotation, has_defaults=False)]
            hidden = [renamed_path(path, schemas) for path in mask["hidden"]]
            # A public field of the old version may have had the name that a secret has now.
            taken = {new[0] for old, new in zip(mask["hidden"], hidden, strict=True) if old != new}
            public = [it for it in mask["public"] if it.split(FIELD_SEPARATOR)[1] not in taken]
            masks[input_name] = {"hidden": hidden, "public": public}


def _new_nodes(pairs: Pairs) -> dict[str, str]:
    """Returns the nodes at which the server continues the operations, by their old names."""
    nodes: dict[str, str] = {}
    for name, node in pairs.old.nodes.items():
        new_name = pairs.node_of(name)
        if new_name is not None:
            nodes[name] = new_name
            nodes[node["awaited"]] = pairs.new.nodes[new_name]["awaited"]
    return nodes


def _changes(written: object, read: object) -> list[Difference]:
    """Returns what happens to a value that is written with one annotation and read with another (03/E-1393)."""
    return differences(schema_of(written, has_defaults=False), schema_of(read, has_defaults=False))


def inputs_for(old: Program, new: Program, inputs: Sequence[ActivationVariable]) -> list[ActivationVariable]:
    """Returns the inputs of a run for another version. A new parameter has its default. Raises CannotMove."""
    before = {name for name, *_ in old.signature.parameters}
    after = {name for name, *_ in new.signature.parameters}
    rules = new.plan.own_rules
    omitted = {variable.name for variable in inputs if is_omitted(variable.value)}
    kept = {*new.plan.variables, *[BINDING_INPUT] * rules.needs_binding} - omitted
    moved = [variable for variable in inputs if variable.name in kept]
    for name, _, input_name, annotation, *default in new.signature.parameters:
        if name not in before or input_name in omitted:
            if not (default or rules.is_wrapped):
                raise CannotMove(f"It would lack a value for {name}")
            require_no_rename(before - after, {name} - before, "The workflow")
            if rules.marks_omission(name):
                value = as_omitted(VariableValue())
            else:
                value = VariableValue.FromString(converter_for(annotation).write_parameter_variable(default[0]))
            moved.append(ActivationVariable(name=input_name, value=value, is_masked=name in new.facts["masked"]))
    return moved


def _require_readable_outcomes(state: RunState, new: Program, retried: Collection[int]) -> None:
    """Raises CannotMove if the new code would misread the result of an open call, which was begun for the old type."""
    called = definitions_of(new)
    for number, operation in state.loop.operations.items():
        old = operation.target
        if not isinstance(old, Definition) or operation.done() or number in retried:
            continue
        successor = called.get((old.kind, old.name), old)
        for change in _changes(old.result, successor.result):
            if change.kind in _MISREAD:
                text = change.sentence("result", "that call", "the new code")
                raise CannotMove(f"It waits for {old.name}, whose {text}. Migrate it after that step")


def _is_outdated(state: RunState, request: ActivationRequest, number: int, pairs: Pairs) -> bool:
    """Returns whether the retry of a task needs new arguments, because the new version computes them differently.

    Raises CannotMove if the statement of the call cannot be evaluated again (03/E-1204).
    """
    operation = state.loop.operations.get(number)
    if operation is None or operation.kind != TASK or operation.node not in pairs.plan:
        return False
    if origin_of_arguments(pairs.old, operation.node) == origin_of_arguments(pairs.new, pairs.plan[operation.node]):
        return False
    branch = state.loop.tasks.get(operation.branch) if number in request.held_operations else state.loop.main
    if not _can_call_again(state, branch, operation, pairs):
        raise CannotMove(
            f"The new version computes the arguments of {operation.target.name} in another way, but the run has "
            "already made that call. Skip the step, or start a new run"
        )
    return True


def _can_call_again(state: RunState, branch: Task | None, operation: Operation, pairs: Pairs) -> bool:
    """Returns whether a branch waits for an operation in a statement that both versions can repeat."""
    frames = frames_of(branch) if branch is not None and branch.waiter is operation else []
    if not frames:
        return False
    number = state.program.code_number(frames[-1].step.__code__)
    site = None if number is None else pairs.old.functions[number].site_at(frames[-1].pc)
    return site in pairs.sites and site.is_repeatable and pairs.sites[site].is_repeatable
