"""Writes the objects of a run with the names and numbers of another version.

Rows refer to code only by names such as `u:3`, by the numbers of functions, and by the `pc` of frames. A `Translation`
takes the place of the old version's table while the rows are written, and answers with what the new version has there.
The new version then loads these rows like any others, and `complete` looks at each object beside its copy.

The *table* gives rows the names of a version's objects (`state/table.py`), and a *shape* takes an object apart into the
*parts* of its row. `Pairs` says what corresponds in the two versions.

`own_name` translates the named objects, such as classes and constants. `shape_of` translates all other objects:

* A function gets its new number, and the cells that its new code needs (`_moved_function`).
* A frame, call, operation or asyncio task gets its new block, call site or node (`_moved`). This changes the old object
  in place.
* The instance of a class that has a counterpart gets its parts from a `ClassChange`.
"""

from __future__ import annotations

import gc
import inspect
from types import CellType, CodeType, FunctionType
from typing import Any, TypeVar

from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.format.functions import STEP_NAME
from littlehorse.durable.format.outlines import HELPER_TYPES, has_outline, with_items
from littlehorse.durable.format.units import unit_entry
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Future, Task
from littlehorse.durable.machine.operations import Call, Converted, Definition, Operation
from littlehorse.durable.migration.event_contents import read_as_new_version
from littlehorse.durable.migration.new_handlers import Additions
from littlehorse.durable.migration.objects import (
    AnnotatedValue,
    CannotMove,
    ClassChange,
    Layout,
    require_classes,
    require_fit,
    require_no_rename,
)
from littlehorse.durable.migration.pairs import Pairs
from littlehorse.durable.migration.versions import ENTRY, LAMBDA, Function, Site, Version, is_hidden
from littlehorse.durable.state.instances import INSTANCE, is_local_class
from littlehorse.durable.state.shapes import Shape
from littlehorse.durable.state.table import Table

Definitions = dict[tuple[str, str | None], Definition]
"""The tasks and workflows that a version calls, by their kinds and names."""

_WithCallSite = TypeVar("_WithCallSite", bound=Frame | Operation | Task | Call)


def definitions_of(program: Program) -> Definitions:
    """Returns the tasks and workflows that a version calls."""
    units = enumerate(program.bundle.code["units"])
    values = [program.entry(unit_entry(number)) for number, unit in units if unit["kind"] == "value"]
    return {(value.kind, value.name): value for value in values if isinstance(value, Definition)}


def _has_value(cell: CellType) -> bool:
    return bool(gc.get_referents(cell))


def _parameter_names(program: Program) -> set[str]:
    return {name for name, *_ in program.signature.parameters}


def _annotations(program: Program, version: Version, definitions: Definitions, site: Site) -> dict[str, object]:
    """Returns the types of the variables at an await: the declared ones, and those of the results that they hold."""
    found: dict[str, object] = {}
    for (source, position), names in site.bindings.items():
        if isinstance(source, Site) and source.is_operation and position == 0:
            node = version.nodes[source.nodes[0]]
            called = definitions.get((node["kind"], node["target"]))
            if called is not None:
                found |= dict.fromkeys(names, called.result)
    if site.function.number == program.bundle.code["main_step"]:
        found |= program.types
        found |= {name: annotation for name, _, _, annotation, *_ in program.signature.parameters}
    return found


def _new_call_sites(pairs: Pairs) -> dict[int, int]:
    call_sites = [(old.stored["place"], new.stored["place"]) for old, new in pairs.sites.items()]
    call_sites += [(pairs.old.nodes[old]["place"], pairs.new.nodes[new]["place"]) for old, new in pairs.plan.items()]
    return {old: new for old, new in call_sites if old is not None and new is not None}


class Translation(Table):
    """A table that gives the objects of the old version their names in the new version.

    A constant without a counterpart gets no name, so the run keeps it by value.
    """

    def __init__(self, state: RunState, new: Program, pairs: Pairs) -> None:
        super().__init__(new.packages)
        self._old = state.program
        self._new = new
        self._pairs = pairs
        self._main_frame = state.loop.frame
        self._old_definitions = definitions_of(self._old)
        self._new_definitions = definitions_of(new)
        self._added_cells: dict[tuple[int, str], CellType] = {}
        """The new variables, by the id of the step of their frame and their names."""
        self._changes: dict[type, ClassChange] = {}
        self._sites: dict[int, Site] = {}
        """The awaits of the old version at which frames were, by the ids of the frames."""
        self.extended_frames: list[tuple[Frame, Additions]] = []
        """The frames of the new version that get handlers."""
        self.call_sites = _new_call_sites(pairs)

    def own_name(self, value: object) -> str | None:
        """Returns the name of the counterpart of an object of the old version."""
        old_name = self._old.own_name(value)
        if old_name is None:
            return None
        if isinstance(value, Definition):
            return self._new.own_name(self._new_definitions.get((value.kind, value.name)))
        try:
            name = ENTRY.sub(lambda entry: self._pairs.units[entry[0]], old_name)
            self._new.entry(name)
        except LookupError:
            unit = self._pairs.old.units.get(old_name.partition(".")[0])
            if isinstance(value, type) and unit is not None and unit["kind"] == "class":
                raise CannotMove(f"It holds the class {value.__name__}, which has no counterpart") from None
            return None
        return name

    def original_of(self, value: object) -> str | None:
        """Returns the path of an instance of the worker's program, with the entry that the new version has for it."""
        name = self._old.original_of(value) or ""
        entry = ENTRY.search(name)
        if entry is None or entry[0] not in self._pairs.units:
            return None
        return ENTRY.sub(self._pairs.units[entry[0]], name, count=1)

    def code_number(self, code: CodeType) -> int | None:
        """Returns the old number, which `_moved_function` replaces."""
        return self._old.code_number(code)

    def shape_of(self, cls: type) -> Shape:
        """Returns a shape that translates the parts of the instances of a class."""
        shape = super().shape_of(cls)
        if cls is FunctionType:
            return shape._replace(parts=lambda function: self._moved_function(function, shape.parts(function)))
        if issubclass(cls, (Frame, Operation, Task, Call)):
            return shape._replace(parts=lambda value: shape.parts(self._moved(value)))
        name = self.own_name(cls)
        new_class = cls if name is None else self._new.entry(name)
        if new_class is cls:
            return shape
        change = self._change(cls, new_class)
        return shape._replace(parts=lambda instance: change.parts(instance, shape.parts(instance)))

    def shape_for(self, value: object) -> Shape:
        """Returns the translating shape for one object, unless the object belongs to the worker's program."""
        is_shared = super().shape_of(type(value)) is INSTANCE and self.original_of(value)
        return self._shared if is_shared else self.shape_of(type(value))

    def _change(self, old: type, new: type) -> ClassChange:
        if old not in self._changes:
            old_layout = Layout(old, self._old, self._pairs.old)
            new_layout = Layout(new, self._new, self._pairs.new)
            self._changes[old] = ClassChange(old_layout, new_layout)
        return self._changes[old]

    def complete(self, old: Any, new: Any) -> None:
        """Completes the copy of an object in the new version. Raises CannotMove if it means something else there."""
        site = self._sites.get(id(old))
        if site is not None:
            self._require_types(site, old, new)
            additions = self._pairs.additions(site)
            if additions.handlers:
                self.extended_frames.append((new, additions))
        if isinstance(new, Frame | Converted):
            read_as_new_version(new, self._pairs)
        if isinstance(old, Future) and old.value is not None:
            self._require_result_types(old, new)
        if isinstance(new, BaseException):
            require_classes(new, self._new)
        if type(old) in self._changes or is_local_class(type(old)):
            self._change(type(old), type(new)).complete(old, new)

    def _require_result_types(self, old: Future, new: Future) -> None:
        """Raises CannotMove if the value of a finished future may be a result whose type has changed.

        A future does not record what it has called, so the value is tested against the result type of every call.
        """
        for key in sorted(self._old_definitions.keys() & self._new_definitions.keys()):
            before = self._old_definitions[key]
            after = self._new_definitions[key]
            what = f"a possible result of {before.name}"
            require_fit(what, AnnotatedValue(old.value, before.result), AnnotatedValue(new.value, after.result))

    def _require_types(self, site: Site, old: Frame, new: Frame) -> None:
        """Raises CannotMove if a variable of a frame does not fit its type in the new version.

        It also tests variables that the frame no longer reads, because the frame may have passed their values to a
        function without annotations.
        """
        new_site = self._pairs.sites[site]
        before = _annotations(self._old, self._pairs.old, self._old_definitions, site)
        after = _annotations(self._new, self._pairs.new, self._new_definitions, new_site)
        old_cells = old.cells()
        new_cells = new.cells()
        for name in sorted(after.keys() & old_cells.keys() & new_cells.keys()):
            if _has_value(old_cells[name]):
                held = AnnotatedValue(old_cells[name].cell_contents, before.get(name))
                require_fit(name, held, AnnotatedValue(new_cells[name].cell_contents, after[name]))
        for name in sorted(new_cells.keys() & new_site.readable):
            if not after.get(name) and not is_hidden(name) and _has_value(new_cells[name]):
                self._require_helper_types(name, new_cells[name].cell_contents)

    def _require_helper_types(self, name: str, value: object) -> None:
        """Raises CannotMove if a variable without a type fits the old annotation of a helper, but not the new one.

        The variable may have got its value from any helper, or may be passed to any helper (03/E-1391).
        """
        before = self._old.bundle.lines.get(HELPER_TYPES, {})
        after = self._new.bundle.lines.get(HELPER_TYPES, {})
        changed = [where for where in before.keys() & after.keys() if before[where] != after[where]]
        for where in sorted(changed):
            for part in with_items(value):
                if has_outline(part, before[where]) and not has_outline(part, after[where]):
                    held = f"The {type(part).__name__} that it holds in {name}"
                    raise CannotMove(f"{held} may be {where}, and does not fit the new type")

    def _functions_of(self, value: FunctionType) -> tuple[Function, Function]:
        """Returns the old and the new code of a function."""
        old = self._pairs.old.functions[self._old.code_number(value.__code__) or 0]
        if old in self._pairs.functions:
            return old, self._pairs.functions[old]
        if old.name == LAMBDA:
            raise CannotMove("It holds a lambda that has changed")
        raise CannotMove(f"It holds {old.name}(), which has no counterpart")

    def _new_code(self, function: Function) -> CodeType:
        code, _ = self._new.code(function.number)
        return code

    def _moved_function(self, value: FunctionType, parts: list[object]) -> list[object]:
        """Returns the parts of a function with its new code, and with the variables that this needs."""
        _, new = self._functions_of(value)
        known = dict(zip(value.__code__.co_freevars, value.__closure__ or (), strict=True))
        cells = [known.get(name) or self._new_cell(value, new, name) for name in self._new_code(new).co_freevars]
        return [new.number, tuple(cells), *parts[2:]]

    def _new_cell(self, value: FunctionType, function: Function, name: str) -> CellType:
        """Returns the cell for a variable that only the new code of a function uses. Raises CannotMove.

        The variable must be a local of that function, or a variable of the workflow function.
        """
        owner = function.parent
        while owner is not None and name not in self._new_code(owner).co_cellvars:
            owner = owner.parent
        main_step = self._new.bundle.code["main_step"]
        if self._main_frame is not None and main_step is not None:
            workflow_function = self._pairs.new.functions[main_step].parent
            if owner is workflow_function:
                return self._cell_of_workflow(self._main_frame, name)
        if function.path[-1] != STEP_NAME or owner is not function.parent:
            raise CannotMove(f"{function.name}() now uses {name} of an outer function")
        return self._added_cells.setdefault((id(value), name), CellType())

    def _cell_of_workflow(self, frame: Frame, name: str) -> CellType:
        """Returns a variable of the workflow function. A new parameter has its default."""
        known = frame.cells().get(name)
        if known is not None:
            return known
        cell = CellType()
        for parameter, _, _, _, *default in self._new.signature.parameters:
            if parameter == name:
                require_no_rename(_parameter_names(self._old) - _parameter_names(self._new), {name}, "The workflow")
                if name in self._new.plan.own_rules.worker_defaults:
                    default = [inspect.signature(self._new.main).parameters[name].default]
                cell = CellType(*default)
        return self._added_cells.setdefault((id(frame.step), name), cell)

    def _moved(self, value: _WithCallSite) -> _WithCallSite:
        """Updates the block, call site or node in an object of the machine for the new version, and returns it."""
        if isinstance(value, Frame):
            self._move_frame(value)
        elif isinstance(value, Call):
            value.place = None if value.place is None else self.call_sites.get(value.place)
        elif value.node in self._pairs.old.nodes:
            node = self._pairs.node_of(value.node)
            if node is not None:
                value.node = node
            elif isinstance(value, Operation) and not value.done():
                raise CannotMove(f"The step {self._pairs.old.nodes[value.node]['target']} has no counterpart")
        return value

    def _move_frame(self, frame: Frame) -> None:
        """Sets a frame to the corresponding await of its new function. Raises CannotMove if there is an obstacle."""
        old, new = self._functions_of(frame.step)
        site = old.site_at(frame.pc)
        is_unchanged = old.text == new.text
        has_ended = frame.pc is None
        if has_ended or (is_unchanged and not (site is not None and site.is_own)):
            return
        if site is None:
            if frame.pc != 0:  # shortcuts have left it inside a loop, at a block that follows no await
                raise CannotMove("It was between two steps: migrate it again")
            self._require_values(frame, new, new.parameters() - old.parameters())
            return
        self._require_no_obstacle(site)
        self._sites[id(frame)] = site
        self._require_values(frame, new, self._pairs.newly_read(site))
        if not is_unchanged:
            new_site = self._pairs.sites[site]
            frame.blocks = _open_handlers(frame, new_site)
            frame.pc = new_site.pc

    def _require_no_obstacle(self, site: Site) -> None:
        if obstacle := self._pairs.obstacle(site):
            step = self._pairs.old.nodes[site.nodes[0]]["target"] if site.nodes else None
            where = f"step {step}" if step else f"line {site.line}"
            raise CannotMove(f"From {where} on, {obstacle}")

    def _require_values(self, frame: Frame, new: Function, names: set[str]) -> None:
        cells = frame.cells()
        lacking = [name for name in names if not _has_value(cells.get(name) or self._new_cell(frame.step, new, name))]
        if lacking:
            raise CannotMove(f"It would lack a value for {', '.join(sorted(lacking))}")


def _open_handlers(frame: Frame, site: Site) -> tuple[tuple[str, Any], ...]:
    """Returns the open `try` statements of a frame in the new version, with what its handlers have interrupted."""
    interrupted = [(kind, action) for kind, action in frame.blocks if kind == "interrupted"]
    if any(action[0] == "jump" for _, action in interrupted):
        place = "a finally block or at the end of a with statement"
        raise CannotMove(f"It is in {place} of {site.function.name}(), which has changed")
    return tuple(interrupted.pop(0) if block is None else (kind, block) for kind, block in site.stored["handlers"])
