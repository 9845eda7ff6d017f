"""Decides whether a task function fits the schemas that the caller of a task expects (04/E-1302).

During a deployment, a run of one release may call a task on a worker of another. The task then carries the JSON Schemas
that its *caller*, the run's version of the workflow, was compiled with. The worker compares them with its own: it
renames fields that have an alias, and declines the task if data would be lost or misread.
"""

from __future__ import annotations

import functools
import json
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from littlehorse._connection.admin.admin_pb2 import ReportExtension
from littlehorse._definitions.calls import is_omitted
from littlehorse._definitions.spec_schemas import PLAIN_CLASSES
from littlehorse._runs.fallback.names import is_job_workflow
from littlehorse._text.class_names import loaded_class
from littlehorse._values.classes import former_names, is_installed
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.notes.format import as_sent_line, with_line
from littlehorse._values.notes.unknown_fields import mark_new_fields
from littlehorse._values.raised.writer import attributes_of
from littlehorse._values.schemas.comparison import Difference, Kind, differences
from littlehorse._values.schemas.renaming import Renaming
from littlehorse.model.service_pb2 import ReportTaskRun, ScheduledTask
from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.utils import extract_value
from littlehorse.worker.calling.activations import CannotExecute

_CALLERS_MAX = 64
"""Number of the other schemas for which a worker keeps its decision."""


def result_differences(function: Mapping[str, Any], caller: Mapping[str, Any]) -> list[Difference]:
    """Returns how the result of a function differs from the expected one. A caller that expects None ignores it."""
    return [] if caller["result"].get("type") == "null" else differences(function["result"], caller["result"])


def is_optional_parameter(difference: Difference, inputs: Schema) -> bool:
    """Returns whether a difference is a parameter that has a default in the caller's `inputs`, and no counterpart."""
    is_parameter = difference.kind is Kind.DROPPED and len(difference.path) == 1
    return is_parameter and difference.path[0] not in inputs.get("required", ())


class Caller:
    """The schemas of a caller, compared with those of the worker."""

    def __init__(self, own: Mapping[str, Any], text: bytes) -> None:
        expected = json.loads(text)
        # If the caller has no schemas, the server sends those of the TaskDef. They are not exact, because the values
        # may have been written by any release.
        self._is_exact = "function" not in expected
        inputs = differences(expected["inputs"], own["inputs"])
        result = result_differences(own, expected) if self._is_exact else []
        lost = [each for each in inputs if each.kind in (Kind.REFUSED, Kind.DROPPED)]
        # Optional parameters are left to `TaskArguments`, which accepts an unknown input if it has its default.
        self._unfit = [each for each in lost if not is_optional_parameter(each, expected["inputs"])]
        earlier = (each for it in expected.get("earlier", ()) for each in differences(it, own["inputs"]))
        # A job, which is a single task, may have been started with earlier schemas of the TaskDef. The worker must not
        # drop their fields either (04/E-1405).
        self._cut_from_jobs = [each for each in earlier if each.kind is Kind.DROPPED]
        # A result must have every field that the caller expects, even one with a default: if an older function lacks
        # `flagged`, the default `False` would let a payment pass.
        self._misread = [
            each.sentence("result", "the worker", "the run")
            for each in result
            if each.kind in (Kind.REFUSED, Kind.DEFAULTED) and each.new_choice is None  # 03/E-2460
        ]
        self._misread += _lacking(expected.get("raised", {}))
        if unclear := [name for name in own["unclear"] if name in expected["inputs"]["properties"]]:
            self._misread.append(
                f"its parameters have other names than {' and '.join(unclear)}, so they may be mixed up"
            )
        plain_in_run, plain_here = set(expected.get(PLAIN_CLASSES, ())), set(own.get(PLAIN_CLASSES, ()))
        # An object of a class that has got its first validator on one side was complete when it left the other.
        self._sent_plain = plain_in_run - plain_here
        self._returned_plain = plain_here - plain_in_run if self._is_exact else set()
        # A declaration may leave out fields on purpose.
        self._has_new_fields = "external" not in expected and any(each.kind is Kind.DROPPED for each in result)
        self.caught: list[str] = expected.get("caught", [])
        self._inputs = _renaming(expected["inputs"], own["inputs"], inputs)
        self.renames_inputs = self._inputs is not None
        self._result = _renaming(own["result"], expected["result"], result)

    def adapt_inputs(self, task: ScheduledTask) -> None:
        """Gives the inputs of a task the worker's field names. Raises CannotExecute if the worker does not fit it."""
        is_job = is_job_workflow(task.source.wf_spec_id.name, task.task_def_id.name)
        possible = self._unfit + self._cut_from_jobs if is_job else self._unfit
        unfit = (it for it in possible if self._is_exact or it.is_misread or _shows(it, task))
        if problems := [*(each.sentence("", "the run", "the worker") for each in unfit), *self._misread]:
            id = task.source.wf_spec_id
            version = f"version {id.major_version}.{id.revision} of {id.name}" if self._is_exact else "its inputs"
            text = f"The task needs a worker that fits {version}, and one does not: {'; '.join(problems)}"
            raise CannotExecute(text, is_of_version=self._is_exact)
        if (renaming := self._inputs) is not None:
            for each in task.variables:
                parts = (it["properties"].get(each.var_name, {}) for it in (renaming.writer, renaming.reader))
                renaming.apply(each.value, *parts)
        for each in task.variables:
            _skip_validators(each.value, self._sent_plain)

    def adapt_result(self, output: VariableValue) -> None:
        """Gives the result of the function the caller's field names."""
        if self._result is not None:
            self._result.apply(output, self._result.writer, self._result.reader)
        _skip_validators(output, self._returned_plain)
        if self._has_new_fields:
            mark_new_fields(output)


def _skip_validators(value: VariableValue, classes: Collection[str]) -> None:
    if classes and value.WhichOneof("value") in ("json_obj", "json_arr", "array", "map") and not is_omitted(value):
        with_line(value, as_sent_line(classes))


def add_caught_names(report: ReportTaskRun, caught: list[str]) -> None:
    """Adds the names by which a caller that has declared a task knows its exception (02/E-4262)."""
    raised = ReportExtension.FromString(report.SerializeToString()).exception.classes
    own = [name for name in raised if (cls := loaded_class(name)) and not is_installed(cls)]
    unknown = {name.rpartition(".")[2] for name in own if name not in caught}
    if same_named := [name for name in caught if name.rpartition(".")[2] in unknown]:
        report.MergeFromString(ReportExtension(exception={"classes": same_named}).SerializeToString())


def _lacking(raised: Mapping[str, list[list[str]]]) -> Iterator[str]:
    """Yields the attributes that a run may read of an exception, and that this process would not set (04/E-1547)."""
    for name, needed in raised.items():
        if (cls := loaded_class(name)) is not None:
            present = attributes_of(cls) | former_names(cls).keys()
            yield from (f"its {name} has no attribute {names[0]}" for names in needed if present.isdisjoint(names))


def _shows(difference: Difference, task: ScheduledTask) -> bool:
    """Returns whether a difference affects this task: an input has a dropped field, or a fraction for an integer."""
    name, *fields = difference.path
    value = next((each.value for each in task.variables if each.var_name == name), VariableValue())
    if difference.kind is Kind.REFUSED:
        return set(fields) <= {"*"} and _has_fraction(value)
    return bool(fields) and _has_field(extract_value(value), fields[-1])


def _has_fraction(value: VariableValue) -> bool:
    items = (*value.array.items, *(each.value for each in value.map.entries))
    return not value.double.is_integer() or any(map(_has_fraction, items))


def _has_field(data: Any, name: str) -> bool:
    if isinstance(data, dict):
        return name in data or _has_field(list(data.values()), name)
    return isinstance(data, list) and any(_has_field(each, name) for each in data)


def _renaming(writer: Schema, reader: Schema, found: list[Difference]) -> Renaming | None:
    return Renaming(writer, reader) if any(each.kind is Kind.RENAMED for each in found) else None


class OwnSchemas:
    """The schemas of a function with `@task`. `names` has the TaskDef's names of its inputs, by its own."""

    def __init__(self, schemas: Mapping[str, Any], names: Mapping[str, str]) -> None:
        self.id: str = schemas["id"]
        inputs = schemas["inputs"] | {
            "properties": {names.get(name, name): it for name, it in schemas["inputs"]["properties"].items()},
            "required": [names.get(name, name) for name in schemas["inputs"]["required"]],
        }
        renamed = {names[it]: each for it, each in schemas["inputs"]["properties"].items() if names.get(it, it) != it}
        # Renamed parameters are matched by position, so two of the same type may have been swapped (04/E-1399).
        unclear = [name for name, each in renamed.items() if list(renamed.values()).count(each) > 1]
        own = {**schemas, "inputs": inputs, "unclear": unclear}
        self._caller = functools.lru_cache(_CALLERS_MAX)(functools.partial(Caller, own))

    def caller_with(self, expected_schemas: bytes) -> Caller:
        """Returns what the caller of a task expects. A task has its schemas only if they are not the worker's."""
        return self._caller(expected_schemas)
