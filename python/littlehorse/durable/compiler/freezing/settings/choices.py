"""Finds the frozen variables whose objects the environment may have chosen or changed (03/E-3311).

    Rules = RealRules if os.getenv("STAGE") == "production" else AllowAll

Both classes follow from the source, but the variable does not. It is therefore a setting like any other, and a run
reads the variable of its worker. That is impossible if a run must wait inside the chosen code, which must be frozen. In
that case the deployer's choice is stored, and each worker compares it with its own choice (`serving/comparison.py`).

A *setting* is a global whose value may differ between machines. A closure is *configured* if the statement that has
created it may depend on the environment (`closures.py`).
"""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse.durable.analysis.names import is_lowered
from littlehorse.durable.analysis.origins import VERIFIED, Origins
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.analysis.variables import is_table
from littlehorse.durable.compiled import Choice
from littlehorse.durable.compiler.freezing.constants import holds_coroutines, is_atom
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Cells, Unit, lasting_key
from littlehorse.durable.definitions import AnyWorkflow
from littlehorse.durable.format.units import UNIT_PREFIX
from littlehorse.durable.written_values import class_settings, setting_defaults
from littlehorse.worker.task_definition import written_signature


def frozen_choices(table: UnitTable) -> Iterator[Choice]:
    """Yields the choices among the variables that the user's code reads. Call it before lowering."""
    origins = Origins(table.project, VERIFIED)
    for variable, entry in table.read_variables.values():
        if table.is_worker_supplied(entry) or table.project.is_foreign(variable.namespace):
            continue
        unit = table.unit(entry) if entry.startswith(UNIT_PREFIX) else None
        if unit is not None and "service" in unit.stored:
            continue
        if isinstance(variable.namespace, Cells):
            # A setting is stored as a literal if the module happens to assign the same value to the same name.
            is_value = unit is not None and (unit.data is not None or is_atom(variable.value))
            is_choice = variable.namespace.is_configured and is_value
        else:
            is_choice = origins.is_replaced(variable) or origins.is_selected(variable)
        if not is_choice:
            continue
        can_be_worker_supplied = unit is not None and not needs_machine(unit, table)
        # A call through a table is never a shortcut, so the comparison at the first activation suffices.
        if can_be_worker_supplied or not is_table(variable.value):
            yield Choice(lasting_key(variable), variable.name, can_be_worker_supplied)
    for record in table.computed_records.values() if table.revisions.supplies_services else ():
        if isinstance(record.namespace, Cells) and record.namespace.is_configured:
            yield Choice(lasting_key(record), record.name, can_be_worker_supplied=not holds_coroutines(record.value))


def settings_in_definitions(workflow: AnyWorkflow, table: UnitTable, inlines_helpers: bool) -> Iterator[str]:
    """Yields the names of the defaults and enum values that may be settings, and that a version could store."""
    for definition in (workflow, *table.definitions.values()):
        yield from (f"{definition.__name__}({name})" for name in definition.call_rules.worker_defaults)
    for unit in table.units:
        value = unit.value
        if issubclass(type(value), type) and isinstance(value, type):
            yield from (f"{value.__name__}.{name}" for name in sorted(class_settings(value)))
        elif inlines_helpers and table.project.has_function(value) and not unit.is_library:
            parameters = list(written_signature(value).parameters.values())
            yield from (f"{value.__name__}({name})" for name in setting_defaults(value, parameters))


def needs_machine(start: Unit, table: UnitTable) -> bool:
    """Returns whether an object leads to a task, or to code in which a run can be suspended."""
    units = [start]
    for unit in units:
        is_suspended = unit.tree is not None and any(map(is_lowered, walk(unit.tree)))
        if is_suspended or unit.is_library or (unit.kind != "live" and holds_coroutines(unit.value)):
            return True
        used = [table.unit(entry) for entry in sorted(unit.uses) if entry.startswith(UNIT_PREFIX)]
        units += [other for other in used if other not in units]
    return False
