"""Describes a run of a case as JSON data. Each name is a word for auditors, which the page shows as it is."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.admin.admin_pb2 import WfRunHistory
from littlehorse._connection.admin.run_intervention_pb2 import Intervention
from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._definitions.spec_schemas import shown_schema
from littlehorse._runs.display.statuses import status_word
from littlehorse._runs.display.user_task_log import entry_text, owner_text
from littlehorse._runs.fallback.names import is_renewal
from littlehorse._runs.story import RunData, model
from littlehorse._runs.story.program import variable_title
from littlehorse._runs.story.step_details import StepDetails, is_dropped_wait, optional
from littlehorse._text.run_ids import run_name
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.readers.json_text import read_json
from littlehorse._values.readers.schema_values import parts_at, with_converted_files
from littlehorse._values.readers.timestamps import from_milliseconds
from littlehorse.client.case_export.documents import Documents
from littlehorse.client.case_export.reading import CaseRun
from littlehorse.client.catalog.answers import Answers
from littlehorse.model import DONE, LHStatus, NodeRun, UserTaskRunId, VariableValue, WfSpecId

type Facts = dict[str, object]

_CLASS_TEXTS = {
    "<File>": "(a file, shown at the steps that pass it)",
    "<Signed>": "(a signed answer, listed among the signatures)",
}
"""A variable stores only the class of these objects."""


def time_text(time: Timestamp | None) -> str | None:
    """Returns a time as the export of signatures writes it; None if it is not set."""
    is_set = time is not None and time.ToMilliseconds() > 0
    return time.ToDatetime(tzinfo=UTC).isoformat(timespec="milliseconds") if time is not None and is_set else None


def _version(id: WfSpecId) -> str:
    return f"{id.major_version}.{id.revision}"


def _present(facts: Mapping[str, object]) -> Facts:
    """Leaves out the facts that say nothing."""
    return {name: it for name, it in facts.items() if it is not None and it not in ("", [], {})}


class RunDescriber:
    """Describes a run, and adds its files to `documents`."""

    def __init__(self, call: Call, documents: Documents, found: CaseRun) -> None:
        self._call, self._documents, self._found, self._schemas = call, documents, found, found.schemas

    def describe(self) -> Facts:
        """Returns the run with its steps, events and variables, and with what operators have done to it."""
        found = self._found
        run, history = found.data.run, found.history
        main = next((thread for thread in run.thread_runs if thread.number == 0), None)
        events = sorted(found.data.events, key=lambda event: event.created_at.ToNanoseconds())
        return _present(
            {
                "run": run_name(run.id),
                "workflow": run.wf_spec_id.name,
                "version": _version(run.wf_spec_id),
                "status": status_word(LHStatus.Name(run.status)),
                "started": time_text(run.start_time),
                "started_by": history.starter.name,
                "ended": time_text(run.end_time),
                "rerun_of": run_name(history.origin.wf_run_id),
                "reruns": [run_name(id) for id in history.reruns],
                "inputs": self._inputs(found.inputs, self._schemas),
                "result": main and self._documents.json_of(main.output, self._schemas.get("result")),
                "error": main and main.error_message,
                "earlier_rounds": [
                    {"round": number + 1, **self._round(data)} for number, data in sorted(found.earlier.items())
                ],
                **self._round(found.data),
                "events": [
                    {
                        "event": event.id.external_event_def_id.name,
                        "time": time_text(event.created_at),
                        "is_received": event.claimed,
                        "content": self._event_content(event.id.external_event_def_id.name, event.content),
                    }
                    for event in events
                ],
                "interventions": sorted(self._interventions(history), key=lambda it: str(it["time"])),
            }
        )

    def _inputs(self, values: Iterable[tuple[str, VariableValue]], schemas: Mapping[str, Any]) -> Facts:
        """Returns the inputs of the workflow, task or child that has these schemas."""
        return {name: self._documents.json_of(value, shown_schema(schemas, name)) for name, value in values}

    def _event_content(self, name: str, content: VariableValue) -> object:
        return self._documents.json_of(content, self._schemas.get("events", {}).get(name))

    def _round(self, data: RunData) -> Facts:
        """Returns the steps and the variables of one generation."""
        details, program = StepDetails(data), data.program(data.run.wf_spec_id)
        nodes = sorted(data.nodes, key=lambda it: (it.arrival_time.ToNanoseconds(), it.id.position))
        steps = [
            self._step(data, it, details.of(it))
            for it in _with_ends_of_children(nodes)
            if it.node_name != ACTIVATION_NODE
        ]
        variables: Facts = {}
        for variable in data.variables:
            if (name := variable_title(program, variable.id.name)) is not None:
                thread = variable.id.thread_run_number
                content = self._documents.json_of(variable.value, shown_schema(self._schemas, name))
                variables[f"{name} (thread {thread})" if thread else name] = _with_explained_classes(content)
        return {"steps": list(filter(None, steps)), "variables": variables}

    def _step(self, data: RunData, node: NodeRun, detail: model.Detail | None) -> Facts | None:
        """Returns None for a step that has only passed its thread on."""
        facts = {"step": "continue as new"} if is_renewal(node.node_name) else self._detail(data, detail)
        if not facts and not node.failures:
            return None
        info = data.step_info(node)
        is_dropped = is_dropped_wait(info.role, node)
        failures = () if is_dropped else node.failures
        return _present(
            {
                "step": info.title,
                "status": "no longer needed" if is_dropped else status_word(LHStatus.Name(node.status)),
                "started": time_text(node.arrival_time),
                "ended": time_text(node.end_time),
                **facts,
                "failures": [f"{failure.failure_name}: {failure.message}" for failure in failures],
            }
        )

    def _detail(self, data: RunData, detail: model.Detail | None) -> Facts:
        match detail:
            case model.Task():
                schemas = self._schemas.get("tasks", {}).get(detail.name, {})
                inputs = self._inputs(((it.name, it.value) for it in detail.inputs), schemas)
                attempts = [self._attempt(attempt, schemas.get("result")) for attempt in detail.attempts]
                return {"task": detail.name, "inputs": inputs, "attempts": attempts}
            case model.UserTask():
                id = UserTaskRunId(wf_run_id=data.run.id, user_task_guid=detail.guid)
                return {
                    "form": detail.form,
                    "user_task": f"{run_name(data.run.id)}/{detail.guid}",
                    "assigned_to": owner_text(detail.owner),
                    "notes": detail.notes,
                    "answer": self._answer(id, detail) if detail.status == "DONE" else None,
                    "log": [{"time": time_text(it.time), "entry": _log_text(it)} for it in detail.log],
                }
            case model.AwaitedEvent():
                content = detail.content and self._event_content(detail.name, detail.content)
                return {"awaited_event": detail.name, "key": detail.key, "content": content}
            case model.ThrownEvent():
                content = detail.content and self._documents.json_of(detail.content)
                return {"emitted_event": detail.name, "content": content}
            case model.Sleep():
                return {"waits_until": time_text(detail.until)}
            case model.ChildRun() if not detail.is_awaited:
                schemas = self._schemas.get("children", {}).get(detail.wf_spec, {})
                inputs = self._inputs(((it.name, it.value) for it in detail.inputs), schemas)
                return {"started_run": detail.id and run_name(detail.id), "workflow": detail.wf_spec, "inputs": inputs}
        return {}

    def _attempt(self, attempt: model.Attempt, result: Schema | None) -> Facts:
        return _present(
            {
                "started": time_text(attempt.started),
                "ended": time_text(attempt.ended),
                "result": attempt.output and self._documents.json_of(attempt.output, result),
                "error": attempt.problem and f"{attempt.problem.name}: {attempt.problem.told}",
                "log": attempt.log,
            }
        )

    def _answer(self, id: UserTaskRunId, task: model.UserTask) -> Facts:
        """Returns the answer to a form. Its schema says which texts are files, as long as the form is stored."""
        form = find(self._call, RPC.GetInboxTask, id, PERMISSION_DENIED)
        answers = Answers(form) if form is not None and form.task.status == DONE else None
        contents: Facts = {}
        for field in task.results:
            if answers is None:
                contents[field.name] = self._unknown_field(field.value)
            else:
                content, schema = answers.content_of(field.name, field.value), answers.schema
                with_bytes = with_converted_files(content, parts_at(schema, field.name), schema, "byte", bytes)
                contents[field.name] = self._documents.without_files(with_bytes)
        return contents

    def _unknown_field(self, value: VariableValue) -> object:
        """A form has only simple fields, so it stores a record or a list as the text of its JSON."""
        if value.str.startswith(("{", "[")):
            with suppress(ValueError):  # a person may have typed such a text
                return self._documents.without_files(read_json(value.str))
        return self._documents.json_of(value)

    def _interventions(self, history: WfRunHistory) -> Iterator[Facts]:
        for it in history.corrections:
            before, value = self._documents.json_of(it.before), self._documents.json_of(it.value)
            facts = {"variable": it.name, "before": before, "value": value, "by": it.principal}
            yield {"time": time_text(it.time), "action": "correction", **facts}
        for each in history.interventions:
            yield {"time": time_text(from_milliseconds(each.time_ms)), "action": _action_text(each)}


def _with_ends_of_children(nodes: list[NodeRun]) -> Iterator[NodeRun]:
    """Joins the start of each child and the latest wait for it into one step."""
    starts = {run_name(it.run_child_wf.child_wf_run_id) for it in nodes if it.run_child_wf.HasField("child_wf_run_id")}
    waits = {name: it for it in nodes if (name := run_name(it.wait_for_child_wf.child_wf_run_id)) in starts}
    for node in nodes:
        if wait := waits.get(run_name(node.run_child_wf.child_wf_run_id)):
            joined = NodeRun()
            joined.CopyFrom(node)
            joined.ClearField("end_time")
            joined.MergeFrom(NodeRun(end_time=optional(wait, "end_time"), failures=wait.failures))
            joined.status = wait.status
            yield joined
        elif waits.get(run_name(node.wait_for_child_wf.child_wf_run_id)) is not node:
            yield node


def _with_explained_classes(data: object) -> object:
    match data:
        case str():
            return _CLASS_TEXTS.get(data, data)
        case dict():
            return {key: _with_explained_classes(item) for key, item in data.items()}
        case list():
            return list(map(_with_explained_classes, data))
    return data


def _log_text(entry: model.LogEntry) -> str:
    """A draft is no answer, and may have large files."""
    if entry.kind == "saved":
        return f"{entry.by} saved a draft"
    return f"{entry.by} answered" if entry.kind == "completed" and entry.by else entry_text(entry)


def _action_text(intervention: Intervention) -> str:
    match intervention.WhichOneof("action"):
        case "rescue":
            return "rescue that skipped the failed step" if intervention.rescue.skips else "rescue"
        case "migration":
            origin, destination = intervention.migration.origin, intervention.migration.destination
            return f"migration from version {_version(origin)} to {_version(destination)}"
    return intervention.cancellation.message
