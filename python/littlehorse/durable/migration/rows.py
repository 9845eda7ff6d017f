"""Rewrites the state of a run for another version: it is written with the names of that one, and loaded again."""

from __future__ import annotations

import functools
import gc
from collections.abc import Collection
from types import CellType, FunctionType
from typing import Any

from littlehorse.connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, MigrationResult
from littlehorse.durable.activation.execution import catch_up
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.format.outlines import HELPER_TYPES, has_outline, with_items
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Future, Task
from littlehorse.durable.machine.operations import TASK, Call, Definition, Operation
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.migration.listeners import add_handlers
from littlehorse.durable.migration.new_handlers import Additions
from littlehorse.durable.migration.objects import (
    CannotMove,
    ClassChange,
    Layout,
    require_classes,
    require_fit,
    require_no_rename,
)
from littlehorse.durable.migration.pairs import ENTRY, Function, Pairs, Site, Version
from littlehorse.durable.state.heap import Heap
from littlehorse.durable.state.instances import INSTANCE, is_local_class
from littlehorse.durable.state.loading import DamagedRows, reading_rows
from littlehorse.durable.state.shapes import Shape
from littlehorse.durable.state.table import Table
from littlehorse.values.schemas import schema_of
from littlehorse.values.schemas.comparison import Difference, Kind, differences

_MISREAD = (Kind.REFUSED, Kind.DEFAULTED)


@functools.lru_cache(maxsize=4)
def _pairs(old: Program, new: Program, plan: frozenset[tuple[str, str]]) -> Pairs:
    return Pairs(old.bundle, new.bundle, dict(plan))


def migrate(state: RunState, request: ActivationRequest, program: Program, has_parent: bool) -> ActivationResult:
    """Returns the answer to a request for a migration. The state must be discarded."""
    pairs, moved = _pairs(state.program, program, frozenset(request.migration.nodes.items())), RunState(program)
    try:
        catch_up(state, request)
        _require_same_results(state, program, request.migration.retried, has_parent)
        outdated = [it for it in request.migration.retried if _is_outdated(state, it, pairs)]
        heap = Heap(translation := _Translation(state, program, pairs))
        rows = heap.write_all(state.loop)
        if heap.lost:
            raise CannotMove(f"It holds {min(heap.lost.values())}, which has no counterpart")
        with reading_rows():
            moved.loop = moved.heap.load(rows)
        originals = heap.objects()
        for number, copy in moved.heap.objects().items():
            translation.complete(originals[number], copy)
        moved.notes = state.notes
        if translation.extended_frames:
            add_handlers(moved, request, translation.extended_frames)
        moved.write()
        result = ActivationResult()
        moved.add_change(result)
    except (CannotMove, Fault) as error:
        return refusal(str(error))
    except DamagedRows as error:
        return refusal(f"Its objects do not fit their new classes: {error}")
    finally:
        scope.reset()
    answer = MigrationResult(
        places=translation.places, operation=request.migration.shortcut.operation, outdated=outdated
    )
    for name, node in pairs.old.nodes.items():
        if (new := pairs.node_of(name)) is not None:
            answer.nodes.update({name: new, node["awaited"]: pairs.new.nodes[new]["awaited"]})
    result.migration.CopyFrom(answer)
    return result


def _require_same_results(state: RunState, new: Program, retried: Collection[int], has_parent: bool) -> None:
    """Raises CannotMove if a result would be written in the form of one version and read in the other (03/E-1393)."""

    def changes(writer: Any, reader: Any) -> list[Difference]:
        return differences(schema_of(writer, has_defaults=False), schema_of(reader, has_defaults=False))

    for each in changes(new.signature.result, state.program.signature.result) if has_parent else ():
        raise CannotMove(f"Its parent expects the old result: {each.sentence('result', 'the new code', 'the parent')}")
    called = _definitions(new)
    for number, operation in state.loop.operations.items():
        old = operation.target
        if isinstance(old, Definition) and not operation.done() and number not in retried:
            successor = called.get((old.kind, old.name), old)
            for each in (it for it in changes(old.result, successor.result) if it.kind in _MISREAD):
                text = each.sentence("result", "that call", "the new code")
                raise CannotMove(f"It waits for {old.name}, whose {text}. Migrate it after that step")


def _is_outdated(state: RunState, number: int, pairs: Pairs) -> bool:
    """Returns whether the retry of a task needs new arguments (03/E-1204). Raises CannotMove if it cannot get them."""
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
    raise CannotMove(
        f"The new version computes the arguments of {operation.target.name} in another way, but the run has already "
        "made that call. Skip the step, or start a new run"
    )


def refusal(reason: str) -> ActivationResult:
    """Returns the answer that leaves a run on its version."""
    return ActivationResult(migration={"refusal": f"{reason}."})


def _definitions(program: Program) -> dict[tuple[str, str], Definition]:
    values = (program.entry(f"u:{at}") for at, unit in enumerate(program.facts["units"]) if unit["kind"] == "value")
    return {(it.kind, it.name): it for it in values if isinstance(it, Definition)}


def _annotations(program: Program, site: Site, version: Version, definitions: dict[Any, Definition]) -> dict[str, Any]:
    """Returns the types of the variables at an await: the declared ones, and those of the results that they hold."""
    found: dict[str, Any] = {}
    for (source, position), names in site.bindings.items():
        node = version.nodes[source.nodes[0]] if isinstance(source, Site) and source.is_operation else None
        if node and not position and (called := definitions.get((node["kind"], node["target"]))):
            found |= dict.fromkeys(names, called.result)
    if site.function.number == program.facts["main_step"]:
        found |= program.types | {it[0]: it[3] for it in program.signature.parameters}
    return found


class _Translation(Table):
    """Names the objects of the old version as the new one does. A constant without a counterpart keeps its value."""

    def __init__(self, state: RunState, new: Program, pairs: Pairs) -> None:
        super().__init__(new.packages)
        self._old, self._new, self._pairs, self._main = state.program, new, pairs, state.loop.frame
        self._added: dict[tuple[int, str], CellType] = {}
        """The new variables, by the id of the step of their frame."""
        self._changes: dict[type, ClassChange] = {}
        self._sites: dict[int, Site] = {}
        """The awaits of the old version at which frames were, by the ids of those."""
        self.extended_frames: list[tuple[Frame, Additions]] = []
        """The frames of the new version that get handlers."""
        self._old_definitions, self._definitions = _definitions(self._old), _definitions(new)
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
            if isinstance(value, type) and self._pairs.old.units.get(name.partition(".")[0], {}).get("kind") == "class":
                raise CannotMove(f"It holds the class {value.__name__}, which has no counterpart") from None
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
        if (name := self.own_name(cls)) is not None and (new := self._new.entry(name)) is not cls:
            change = self._change(cls, new)
            return shape._replace(parts=lambda it: change.parts(it, shape.parts(it)))
        return shape

    def shape_for(self, value: Any) -> Shape:
        is_shared = super().shape_of(type(value)) is INSTANCE and self.original_of(value)
        return self._shared if is_shared else self.shape_of(type(value))

    def _change(self, old: type, new: type) -> ClassChange:
        if old not in self._changes:
            layouts = Layout(old, self._old, self._pairs.old), Layout(new, self._new, self._pairs.new)
            self._changes[old] = ClassChange(*layouts)
        return self._changes[old]

    def complete(self, old: Any, new: Any) -> None:
        """Completes the copy of an object in the new version. Raises CannotMove if it means something else there."""
        if id(old) in self._sites:
            self._require_types(self._sites[id(old)], old, new)
            additions = self._pairs.additions(self._sites[id(old)])
            if additions.handlers:
                self.extended_frames.append((new, additions))
        if isinstance(old, Future) and old.value is not None:  # a finished branch does not say what it has called
            for key in sorted(self._old_definitions.keys() & self._definitions.keys()):
                before, after = self._old_definitions[key].result, self._definitions[key].result
                require_fit(f"a possible result of {key[1]}", (old.value, before), (new.value, after))
        if isinstance(new, BaseException):
            require_classes(new, self._new)
        if type(old) in self._changes or is_local_class(type(old)):
            self._change(type(old), type(new)).complete(old, new)

    def _require_types(self, site: Site, old: Frame, new: Frame) -> None:
        """Also tests variables that it reads no more, because a function without annotations may have their values."""
        before = _annotations(self._old, site, self._pairs.old, self._old_definitions)
        after = _annotations(self._new, self._pairs.sites[site], self._pairs.new, self._definitions)
        ours, theirs = old.cells(), new.cells()
        for name in sorted(after.keys() & ours.keys() & theirs.keys()):
            if gc.get_referents(ours[name]):
                require_fit(
                    name, (ours[name].cell_contents, before.get(name)), (theirs[name].cell_contents, after[name])
                )
        untyped = (name for name in sorted(theirs.keys() & self._pairs.sites[site].readable) if not after.get(name))
        for name in (each for each in untyped if each[0] + each[-1] != "__" and gc.get_referents(theirs[each])):
            self._require_helper_types(name, theirs[name].cell_contents)

    def _require_helper_types(self, name: str, value: Any) -> None:
        """A variable without a type may have its value from any helper, or be passed to one (03/E-1391)."""
        before, after = (each.bundle.lines.get(HELPER_TYPES, {}) for each in (self._old, self._new))
        for place in sorted(it for it in before.keys() & after.keys() if before[it] != after[it]):
            for each in with_items(value):
                if has_outline(each, before[place]) and not has_outline(each, after[place]):
                    held = f"The {type(each).__name__} that it holds in {name}"
                    raise CannotMove(f"{held} may be {place}, and does not fit the new type")

    def _functions_of(self, value: FunctionType) -> tuple[Function, Function]:
        old = self._pairs.old.functions[self._old.code_number(value.__code__) or 0]
        if old not in self._pairs.functions:
            changed = (
                "a lambda that has changed" if old.name == "<lambda>" else f"{old.name}(), which has no counterpart"
            )
            raise CannotMove(f"It holds {changed}")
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
            if known is None and default:
                before, after = ({it[0] for it in each.signature.parameters} for each in (self._old, self._new))
                require_no_rename(before - after, {name}, "The workflow")
            return known or self._added.setdefault((id(self._main.step), name), CellType(*next(iter(default), ())))
        if function.path[-1] != "_step_" or owner is not function.parent:
            raise CannotMove(f"{function.name}() now uses {name} of an outer function")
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
                raise CannotMove(f"The step {self._pairs.old.nodes[value.node]['target']} has no counterpart")
            value.node = node or value.node
        return value

    def _move_frame(self, frame: Frame) -> None:
        old, new = self._functions_of(frame.step)
        site = next((it for it in old.sites if it.pc == frame.pc), None)
        is_own = site is not None and site.facts["place"] is not None
        if frame.pc is None or (old.text == new.text and not is_own):
            return
        if site is None and frame.pc:  # shortcuts were passing a loop
            raise CannotMove("It was between two steps: migrate it again")
        if site is not None and (obstacle := self._pairs.obstacle(site)):
            step = site.nodes and self._pairs.old.nodes[site.nodes[0]]["target"]
            raise CannotMove(f"From {f'step {step}' if step else f'line {site.line}'} on, {obstacle}")
        if site is not None:
            self._sites[id(frame)] = site
        needed = new.parameters() - old.parameters() if site is None else self._pairs.newly_read(site)
        cells = frame.cells()
        lacking = [it for it in needed if not gc.get_referents(cells.get(it) or self._cell(frame.step, new, it))]
        if lacking:
            raise CannotMove(f"It would lack a value for {', '.join(sorted(lacking))}")
        if site is not None and old.text != new.text:
            frame.pc, frame.blocks = self._pairs.sites[site].pc, _blocks(frame, self._pairs.sites[site])


def _blocks(frame: Frame, site: Site) -> tuple[tuple[str, Any], ...]:
    """Returns the open `try` statements of a frame in the new version, with what its handlers have interrupted."""
    interrupted = [block for block in frame.blocks if block[0] == "interrupted"]
    if any(action[0] == "jump" for _, action in interrupted):
        raise CannotMove(f"It is in a finally block of {site.function.name}(), which has changed")
    return tuple(interrupted.pop(0) if label is None else (kind, label) for kind, label in site.facts["handlers"])
