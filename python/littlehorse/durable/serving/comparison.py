"""Compares a stored version with the program of this worker (03/E-3312, E-3313).

    FEE = int(os.environ["FEE"])

A version freezes the value that `FEE` had in the deploying process, but a worker may have another. If both have the
same source, a difference can only come from a setting, and plain Python would use the worker's value. So new runs get
the worker's data. If the setting has chosen other code, or a shortcut contains its value, the global is
*irreplaceable*, and the worker declines new runs of the version.

If the source differs too, a difference may be an edit. Then only the globals that this process has overridden are
compared here. The *provenance* of a version has the digests of its sources and globals that these tests need.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Iterator
from dataclasses import dataclass, field

import grpc

from littlehorse._connection.rpc_table import RPC
from littlehorse._text.class_names import class_name
from littlehorse.durable.activation.program import Program
from littlehorse.durable.analysis.objects import is_mock
from littlehorse.durable.compiler.freezing.settings.provenance import digest_of
from littlehorse.durable.format.bundle import Bundle, FrozenGlobal, Provenance
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.format.rows import ConstantRows
from littlehorse.durable.format.units import unit_index
from littlehorse.durable.serving.stored_values import other_values, supplied_values
from littlehorse.durable.state.heap import Heap
from littlehorse.durable.state.shapes import NotStorable
from littlehorse.durable.state.table import Table
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.worker.calling.activations import CallFailed, CannotExecute
from littlehorse.worker.execution import CallAdmin

_log = logging.getLogger("littlehorse.workflow")


@dataclass
class Comparison:
    """How this worker's globals differ from those of a version. Values may be secrets, so only names are shown."""

    settings: dict[str, ConstantRows] = field(default_factory=dict)
    """The worker's values that replace those of the version, with the keys that `Entries` expects."""
    replaced: list[str] = field(default_factory=list)
    irreplaceable: list[str] = field(default_factory=list)


def compare(program: Program, provenance: Provenance | None, own: OwnCode) -> Comparison:
    """Compares a loaded version with this worker's program. Versions of earlier releases have no `provenance`."""
    found: dict[str, tuple[str, ConstantRows | None]] = {}
    for frozen, value in _differences(program.bundle, provenance, own):
        rows = _OwnRows(program).rows(value) if _is_data(frozen, program.bundle) else None
        key = f"{frozen['entry']}.{frozen['attribute']}".rstrip(".")
        found[key] = _label(frozen), rows
    for entry, name, value in supplied_values(program.bundle, own):
        rows = _OwnRows(program).rows(value)
        if rows is not None and json.dumps(rows) != json.dumps(program.bundle.data[entry]):
            found[entry] = name, rows
    # In `found`, rows of None mean that the global is irreplaceable.
    for other in other_values(program.bundle, own):
        if not other.names_event:
            _, rows = found.get(other.entry, ("", None))
            found[other.entry] = other.name, rows or other.rows
        elif other.entry in found:  # with other source, the version's events are just those of its release
            found[other.entry] = other.name, None
    comparison = Comparison(irreplaceable=_services_with_other_code(provenance, own))
    for key, (name, rows) in found.items():
        if rows is None:
            comparison.irreplaceable.append(name)
        else:
            comparison.replaced.append(name)
            comparison.settings[key] = rows
    return comparison


def irreplaceable_globals(stored: Bundle, own: OwnCode) -> list[str]:
    """Returns the globals that keep this worker from starting runs of a version, without loading its code."""
    provenance = stored.lines.get("provenance")
    names = [_label(frozen) for frozen, _ in _differences(stored, provenance, own) if not _is_data(frozen, stored)]
    return names + _services_with_other_code(provenance, own)


def _services_with_other_code(provenance: Provenance | None, own: OwnCode) -> list[str]:
    """Returns the services for which the environment has chosen code that the version lacks, as by an import path."""
    if provenance is None or own.provenance is None or not _is_same_source(provenance, own.provenance):
        return []
    if "services" not in provenance:  # an earlier release has deployed the version, and has recorded no services
        return []
    ours = own.provenance.get("services", {})
    return [name for name, code in ours.items() if not set(code) <= set(provenance["services"].get(name, ()))]


def describe_difference(names: list[str], own: OwnCode) -> str:
    """Says why a worker declines a version, and what to do."""
    lines = ", ".join(sorted({own.reading_lines[name] for name in names if name in own.reading_lines}))
    return (
        f"the environment has given {', '.join(sorted(names))} another value here than in the deployment"
        f"{lines and f' (see {lines})'}. Deploy with the environment of the workers, or let the workflow function "
        "itself read the setting that decides"
    )


async def require_same_shortcuts(own: OwnCode, task: ScheduledTask, call_admin: CallAdmin) -> None:
    """Raises CannotExecute if a shortcut may have computed a task's inputs from a global that this worker overrides."""
    id = task.source.wf_spec_id
    try:
        stored = Bundle.from_bytes((await call_admin(task, RPC.GetWfSpecCode, id)).bundle)
    except CallFailed as error:
        code = error.__cause__.code() if isinstance(error.__cause__, grpc.RpcError) else None
        if code not in (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.PERMISSION_DENIED):
            raise CannotExecute(f"This worker cannot compare the settings of {id.name} now: {error}") from error
        _log.info("The settings of %s are not compared with those of this worker: %s", id.name, error)
        return
    differences = _differences(stored, stored.lines.get("provenance"), own)
    if names := [_label(frozen) for frozen, _ in differences if frozen["is_fixed"]]:
        version = f"version {id.major_version}.{id.revision} of {id.name}"
        raise CannotExecute(
            f"This worker cannot execute {version}: {describe_difference(names, own)}", is_of_version=True
        )


def _differences(stored: Bundle, provenance: Provenance | None, own: OwnCode) -> Iterator[tuple[FrozenGlobal, object]]:
    """Yields each global of a version that has another value in this worker, together with the worker's value."""
    if provenance is None or own.provenance is None:
        return
    comparable = provenance["globals"]
    if not _is_same_source(provenance, own.provenance):  # any other difference may be an edit
        comparable = [frozen for frozen in comparable if (frozen["module"], frozen["name"]) in own.replaced_globals]
    # The cryptographic signature of a bundle does not cover its provenance. So a global counts only if the frozen code
    # binds its name to the same entry.
    bound = {(space["module"], *pair) for space in stored.code["namespaces"] for pair in space["names"].items()}
    for frozen in comparable:
        namespace, name = own.global_names.get((frozen["module"], frozen["name"]), ({}, ""))
        if name not in namespace or (frozen["module"], frozen["name"], frozen["entry"]) not in bound:
            continue
        value = namespace[name]
        if frozen["attribute"]:
            value = getattr(value, frozen["attribute"], None)
        if not is_mock(value) and digest_of(value) != frozen["digest"]:
            yield frozen, value


def _is_same_source(theirs: Provenance, ours: Provenance) -> bool:
    """Returns whether two programs have the same source.

    The environment may have chosen which modules are imported, so only the modules that both have are compared.
    """
    common = theirs["sources"].keys() & ours["sources"].keys()
    return bool(common) and all(theirs["sources"][module] == ours["sources"][module] for module in common)


def _is_data(frozen: FrozenGlobal, stored: Bundle) -> bool:
    """Returns whether a global is plain data, which the worker's value can replace without changing the code."""
    unit = stored.code["units"][unit_index(frozen["entry"])]
    if unit["kind"] == "class":
        return frozen["attribute"] in unit.get("watched", ())
    is_task = unit["kind"] == "value" and "rt:Definition" in str(unit.get("rows"))
    return unit["kind"] == "value" and not (is_task or frozen["is_fixed"] or frozen["attribute"])


def _label(frozen: FrozenGlobal) -> str:
    return f"{frozen['module']}.{frozen['name'].replace('__', '.')}.{frozen['attribute']}".rstrip(".")


class _OwnRows(Table):
    """Writes the worker's data with the names that its classes have in a version."""

    def __init__(self, program: Program) -> None:
        super().__init__(program.facts["packages"])
        self._program = program

    def rows(self, value: object) -> ConstantRows | None:
        """Returns the rows of a constant; None if it has code, or a class that the version lacks."""
        heap = Heap(self)
        rows = heap.write_all([value])
        return None if heap.lost else [rows[number] for number in sorted(rows)]

    def own_name(self, value: object) -> str | None:
        if isinstance(value, type):
            return self._program.own_name(self._program.classes.get(class_name(value), value))
        if callable(value):
            raise NotStorable("code")
        return None
