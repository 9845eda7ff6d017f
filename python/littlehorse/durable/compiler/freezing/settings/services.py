"""Finds the *services* of a workflow: the settings that hold code in which a run waits.

    bank = Bank(os.environ["KEY"])
    ...
    await bank.pay(order)

The key must come from the worker, but a run can wait only in frozen code. So the version freezes the class `Bank`, and
each worker combines the frozen class with its own object (`durable/services/copies.py`).

A *setting* is a global whose value may differ between machines, such as a value from the environment.
"""

from __future__ import annotations

from collections.abc import Iterator
from types import MethodType, ModuleType

from littlehorse.durable.analysis.names import NamedFunction
from littlehorse.durable.analysis.objects import is_mock
from littlehorse.durable.analysis.origins import VERIFIED, Origin, Origins
from littlehorse.durable.analysis.sources import LIBRARY
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.analysis.variables import Global, VariableKey, is_table
from littlehorse.durable.compiler.freezing.classes import functions_of, has_async_methods, is_async_function
from littlehorse.durable.compiler.freezing.constants import holds_coroutines, is_annotation
from littlehorse.durable.compiler.freezing.settings.choices import needs_machine
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Cells, Unit, lasting_key
from littlehorse.durable.compiler.freezing.worker_supplied import Reach
from littlehorse.durable.definitions import DEFINITION_CLASSES
from littlehorse.durable.services.copies import code_of, name_of_code, objects_in


def find_services(table: UnitTable) -> Iterator[VariableKey]:
    """Yields the keys of the services that are still stored or worker-supplied as a whole. Call it before lowering."""
    origins = Origins(table.project, VERIFIED)
    own = [
        (unit, unit.variable) for unit in table.units if unit.variable and not unit.variable.module.startswith(LIBRARY)
    ]
    candidates = [variable for unit, variable in own if _is_awaited(unit, variable, table)]
    candidates += [record for record in table.computed_records.values() if holds_coroutines(record.value)]
    for variable in map(origins.defining, candidates):
        is_setting = variable.module and origins.of(variable) is Origin.COMPUTED
        if is_setting and variable.key not in table.revisions.changing_variables:
            yield variable.key
        elif table.revisions.supplies_services and _is_retained_service(variable, table):
            yield lasting_key(variable)


def _is_retained_service(variable: Global, table: UnitTable) -> bool:
    """Returns whether a variable is a setting in a closure, or a registry that only the worker's program fills."""
    if isinstance(variable.namespace, Cells):
        return variable.namespace.is_configured
    module = table.project.source(variable.namespace)
    changes = [path for path in module.changes if path[0] == variable.name] if module is not None else []
    # Workers notice a later registration, but not the assignment of an attribute.
    is_registry = type(variable.value) in (dict, list) or (bool(changes) and not any(path[-1] for path in changes))
    if not is_registry or table.origins.of(variable) is Origin.LITERAL:
        return False
    frozen = {
        node.name for tree in table.own_trees().values() for node in walk(tree) if isinstance(node, NamedFunction)
    }
    return not any(getattr(changer, "name", "") in frozen for changer in table.origins.changers(variable))


def _is_awaited(unit: Unit, variable: Global, table: UnitTable) -> bool:
    """Returns whether a variable holds an object, rather than plain code, in whose code a run may wait."""
    value = variable.value
    if unit.entry in table.definitions:  # a test may have put a fake into its variable
        return False
    if code_of(value) is value or type(value) in (bool, int, float, str, bytes, ModuleType) or is_mock(value):
        return False
    if unit.kind not in ("live", "value") or "is_rebound" in unit.stored or is_annotation(value) or is_table(value):
        return False
    if unit.kind == "value" and needs_machine(unit, table):
        # A worker could not tell which frozen function a closure or a lambda stands for.
        return all(name_of_code(code_of(member)) for member in objects_in(value)) and not hasattr(value, "__wrapped__")
    classes = list(Reach([variable], table.project, table.origins).classes.values())
    if table.revisions.supplies_services:  # the source does not show a class that is registered, or chosen by its path
        classes += filter(table.project.has_class, {base for held in objects_in(value) for base in type(held).__mro__})
    methods = {method.__name__ for cls in classes for method in functions_of(cls) if is_async_function(method)}
    return not methods.isdisjoint(table.methods.awaited) or (type(value) is MethodType and bool(methods))


def code_to_freeze(service: Global, table: UnitTable) -> dict[str, object]:
    """Returns the code to freeze for a service, by name.

    That is the code in this process's object, and the classes that the source could choose in another environment.
    """
    objects = objects_in(service.value)
    table.methods.named.update(member.__name__ for member in objects if type(member) is MethodType)
    in_source = Reach([service], table.project, table.origins).classes.values()
    named = {name_of_code(code): code for code in (*in_source, *map(code_of, objects)) if _may_wait(code, table)}
    return {name: named[name] for name in sorted(filter(None, named))}


def _may_wait(code: object, table: UnitTable) -> bool:
    if isinstance(code, type):
        return table.project.has_class(code) and has_async_methods(code)
    return isinstance(code, DEFINITION_CLASSES) or table.project.has_function(code) or is_async_function(code)
