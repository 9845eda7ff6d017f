"""Rewrites the state of a run for another version: it is written with the names of that one, and loaded again."""

from __future__ import annotations

import dataclasses
import functools
import gc
from types import CellType, FunctionType
from typing import Any

from littlehorse.connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, MigrationResult
from littlehorse.durable.activation.execution import catch_up
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.operations import TASK, Call, Definition, Operation
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.migration.pairs import ENTRY, Function, Pairs, Site
from littlehorse.durable.state import loading
from littlehorse.durable.state.heap import Heap
from littlehorse.durable.state.shapes import Shape
from littlehorse.durable.state.table import Table


class _CannotMove(Exception):
    """The text says why."""


@functools.lru_cache(maxsize=4)
def _pairs(old: Program, new: Program, plan: frozenset[tuple[str, str]]) -> Pairs:
    return Pairs(old.bundle, new.bundle, dict(plan))


def migrate(state: RunState, request: ActivationRequest, program: Program) -> ActivationResult:
    """Returns the answer to a request for a migration. The state must be discarded."""
    pairs, moved = _pairs(state.program, program, frozenset(request.migration.nodes.items())), RunState(program)
    try:
        catch_up(state, request)
        outdated = [it for it in request.migration.retried if _is_outdated(state, it, pairs)]
        heap = Heap(translation := _Translation(state, program, pairs))
        rows = heap.write_all(state.loop)
        if heap.lost:
            raise _CannotMove(f"It holds {min(heap.lost.values())}, which has no counterpart")
        moved.loop = loading.load(moved.heap, rows)
        for entry in moved.heap.by_number.values():
            _complete(entry.value)
        moved.notes = state.notes
        change = moved.change(moved.write())
    except (_CannotMove, Fault) as error:
        return refusal(str(error))
    except loading.DamagedRows as error:
        return refusal(f"Its objects do not fit their new classes: {error}")
    finally:
        scope.reset()
    answer = MigrationResult(
        places=translation.places, operation=request.migration.shortcut.operation, outdated=outdated
    )
    for name, node in pairs.old.nodes.items():
        if (new := pairs.node_of(name)) is not None:
            answer.nodes.update({name: new, node["awaited"]: pairs.new.nodes[new]["awaited"]})
    return ActivationResult(change=change, migration=answer)


def _is_outdated(state: RunState, number: int, pairs: Pairs) -> bool:
    """Returns whether the retry of a task needs new arguments (03/E-1204). Raises _CannotMove if it cannot get them."""
    operation = state.loop.operations.get(number)
    if operation is None or operation.kind != TASK or (node := pairs.plan.get(operation.node)) is None:
        return False
    if pairs.old.origin_of_arguments(operation.node) == pairs.new.origin_of_arguments(node):
        return False
    main = state.loop.main
    frames = frames_of(main) if main is not None and main.waiter is operation else []
    sites = [
        it for it in pairs.sites if frames and it.function.number == state.program.code_number(frames[-1].step.__code__)
    ]
    if any(it.pc == frames[-1].pc and it.is_repeatable and pairs.sites[it].is_repeatable for it in sites):
        return True
    raise _CannotMove(
        f"The new version computes the arguments of {operation.target.name} in another way, but the run has already "
        "made that call. Skip the step, or start a new run"
    )


def refusal(reason: str) -> ActivationResult:
    """Returns the answer that leaves a run on its version."""
    return ActivationResult(migration={"refusal": f"{reason}."})


class _Translation(Table):
    """Names the objects of the old version as the new one does. A constant without a counterpart keeps its value."""

    def __init__(self, state: RunState, new: Program, pairs: Pairs) -> None:
        super().__init__(new.packages)
        self._old, self._new, self._pairs, self._main = state.program, new, pairs, state.loop.frame
        self._added: dict[tuple[int, str], CellType] = {}
        """The new variables, by the id of the step of their frame."""
        values = (new.entry(entry) for entry, unit in pairs.new.units.items() if unit["kind"] == "value")
        self._definitions = {(it.kind, it.name): it for it in values if isinstance(it, Definition)}
        places = [(old.facts["place"], new.facts["place"]) for old, new in pairs.sites.items()]
        places += [(pairs.old.nodes[old]["place"], pairs.new.nodes[new]["place"]) for old, new in pairs.plan.items()]
        self.places = {old: new for old, new in places if None not in (old, new)}

    def own_name(self, value: Any) -> str | None:
        if (name := self._old.own_name(value)) is None:
            return None
        if isinstance(value, Definition):
            return self._new.own_name(self._definitions.get((value.kind, value.name)))
        try:
            self._new.entry(name := ENTRY.sub(lambda found: self._pairs.units[found[0]], name))
        except LookupError:
            return None
        return name

    def original_of(self, value: Any) -> str | None:
        place = self._old.original_of(value) or ""
        entry = ENTRY.search(place)
        new = self._pairs.units.get(entry[0]) if entry else None
        return new and ENTRY.sub(new, place, 1)

    def code_number(self, code: Any) -> int | None:
        return self._old.code_number(code)

    def shape_of(self, cls: type) -> Shape:
        shape = super().shape_of(cls)
        if cls is FunctionType:
            return shape._replace(parts=lambda it: self._moved_function(it, shape.parts(it)))
        if issubclass(cls, (Frame, Operation, Task, Call)):
            return shape._replace(parts=lambda it: shape.parts(self._moved(it)))
        return shape

    def _functions_of(self, value: FunctionType) -> tuple[Function, Function]:
        old = self._pairs.old.functions[self._old.code_number(value.__code__) or 0]
        if old not in self._pairs.functions:
            changed = (
                "a lambda that has changed" if old.name == "<lambda>" else f"{old.name}(), which has no counterpart"
            )
            raise _CannotMove(f"It holds {changed}")
        return old, self._pairs.functions[old]

    def _moved_function(self, value: FunctionType, parts: list[Any]) -> list[Any]:
        """Returns the parts of a function with its new code, and with the variables that this needs."""
        new = self._functions_of(value)[1]
        known = dict(zip(value.__code__.co_freevars, value.__closure__ or (), strict=True))
        cells = (known.get(it) or self._cell(value, new, it) for it in self._new.code(new.number)[0].co_freevars)
        return [new.number, tuple(cells), *parts[2:]]

    def _cell(self, value: FunctionType, function: Function, name: str) -> CellType:
        """Returns a variable that only the new code of a function uses: a local, or one of the workflow function."""
        owner = function.parent
        while owner is not None and name not in self._new.code(owner.number)[0].co_cellvars:
            owner = owner.parent
        main = self._pairs.new.functions.get(self._new.facts["main_step"])
        if self._main is not None and main is not None and owner is main.parent:
            known = self._main.cells().get(name)
            default = [it[4:] for it in self._new.signature.parameters if it[0] == name]
            return known or self._added.setdefault((id(self._main.step), name), CellType(*next(iter(default), ())))
        if function.path[-1] != "_step_" or owner is not function.parent:
            raise _CannotMove(f"{function.name}() now uses {name} of an outer function")
        return self._added.setdefault((id(value), name), CellType())

    def _moved(self, value: Any) -> Any:
        """Changes an object of the machine that refers to the old version, and returns it."""
        if isinstance(value, Frame):
            self._move_frame(value)
        elif isinstance(value, Call):
            value.place = self.places.get(value.place)
        elif value.node in self._pairs.old.nodes:
            node = self._pairs.node_of(value.node)
            if node is None and isinstance(value, Operation) and not value.done():
                raise _CannotMove(f"The step {self._pairs.old.nodes[value.node]['target']} has no counterpart")
            value.node = node or value.node
        return value

    def _move_frame(self, frame: Frame) -> None:
        old, new = self._functions_of(frame.step)
        site = next((it for it in old.sites if it.pc == frame.pc), None)
        is_own = site is not None and site.facts["place"] is not None
        if frame.pc is None or (old.text == new.text and not is_own):
            return
        if site is None and frame.pc:  # shortcuts were passing a loop
            raise _CannotMove("It was between two steps: migrate it again")
        if site is not None and (obstacle := self._pairs.obstacle(site)):
            step = site.nodes and self._pairs.old.nodes[site.nodes[0]]["target"]
            raise _CannotMove(f"From {f'step {step}' if step else f'line {site.line}'} on, {obstacle}")
        needed = new.parameters() - old.parameters() if site is None else self._pairs.newly_read(site)
        cells = frame.cells()
        lacking = [it for it in needed if not gc.get_referents(cells.get(it) or self._cell(frame.step, new, it))]
        if lacking:
            raise _CannotMove(f"It would lack a value for {', '.join(sorted(lacking))}")
        if site is not None and old.text != new.text:
            frame.pc, frame.blocks = self._pairs.sites[site].pc, _blocks(frame, self._pairs.sites[site])


def _blocks(frame: Frame, site: Site) -> tuple[tuple[str, Any], ...]:
    """Returns the open `try` statements of a frame in the new version, with what its handlers have interrupted."""
    interrupted = [block for block in frame.blocks if block[0] == "interrupted"]
    if any(action[0] == "jump" for _, action in interrupted):
        raise _CannotMove(f"It is in a finally block of {site.function.name}(), which has changed")
    return tuple(interrupted.pop(0) if label is None else (kind, label) for kind, label in site.facts["handlers"])


def _complete(record: Any) -> None:
    """Gives an instance of a dataclass or a model the defaults of its new fields."""
    cls, missing = type(record), dataclasses.MISSING
    defaults: dict[str, Any] = {}
    if dataclasses.is_dataclass(cls):
        fields = (each for each in dataclasses.fields(cls) if each.init)
        defaults = {it.name: it.default_factory if it.default is missing else lambda it=it: it.default for it in fields}
    elif hasattr(cls, "model_fields"):
        for name, it in cls.model_fields.items():
            defaults[name] = (
                missing if it.is_required() else functools.partial(it.get_default, call_default_factory=True)
            )
        for name in vars(record).keys() - defaults.keys():
            del vars(record)[name]
    for name in (each for each in defaults if not hasattr(record, each)):
        if defaults[name] is missing:
            raise _CannotMove(f"It would lack a value for {cls.__name__}.{name}")
        object.__setattr__(record, name, defaults[name]())
