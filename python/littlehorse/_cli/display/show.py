"""Formats each kind of object for people."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._cli.display.order import newest_first
from littlehorse._cli.display.output import FieldList, Table
from littlehorse._cli.display.python_types import inputs_table
from littlehorse._cli.input.values import time_text, value_text
from littlehorse._definitions.spec_extensions import INPUT_SCHEMAS
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._runs.display.named_files import with_named_files
from littlehorse._runs.display.terminal import truncate
from littlehorse._runs.fallback.messages import titled
from littlehorse._runs.fallback.names import (
    is_branch,
    is_generated,
    is_internal,
    is_python,
    named_variables,
    node_title,
    without_edges,
)
from littlehorse._runs.fallback.tracebacks import reason_of
from littlehorse._runs.step_order import nodes_in_order
from littlehorse._runs.story.function_steps import is_activation, task_run_as_call
from littlehorse._runs.story.program import Program, step_info, thread_title, variable_title
from littlehorse._runs.story.python_values import raised_in, readable
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.composites import type_text
from littlehorse._values.readers.durations import between
from littlehorse._values.schemas.annotations import Schema, annotation_text
from littlehorse.model import (
    CorrelatedEvent,
    Edge,
    ExternalEvent,
    LHErrorType,
    LHStatus,
    NodeRun,
    ScheduledWfRun,
    TaskAttempt,
    TaskDef,
    TaskRun,
    TaskStatus,
    TaskWorkerGroup,
    Variable,
    VariableDef,
    WfRun,
    WfRunVariableAccessLevel,
    WfSpec,
    WfSpecId,
    WorkflowEvent,
)

_RESULT_LENGTH_MAX = 2000
"""A result may have megabytes. JSON output has all of it."""


def wf_run(run: WfRun, reason: str = "", program: Program | None = None) -> list[Table | FieldList]:
    """A WfRun, and its threads unless it has a `program`; `reason` says what it waits for, or why it failed."""
    threads = Table(["THREAD", "NAME", "STATUS", "STARTED", "TOOK", "ERROR"])
    for thread in run.thread_runs:
        raised = raised_in(thread.output) if is_branch(thread) else None
        threads.rows.append(
            [
                str(thread.number),
                "branch" if is_branch(thread) else thread_title(program, thread.thread_spec_name),
                LHStatus.Name(thread.status),
                time_text(thread.start_time),
                between(thread.start_time, thread.end_time) if thread.HasField("end_time") else "",
                raised.told if raised else _error(thread.error_message, program),
            ]
        )
    # A failed run keeps its end while its rescue waits for a limit.
    has_ended = run.HasField("end_time") and run.status != LHStatus.STARTING
    results = [it.output for it in run.thread_runs if it.number == 0 and it.output.WhichOneof("value")]
    facts = [
        ("WfRun", run_name(run.id)),
        ("WfSpec", wf_spec_id(run.wf_spec_id)),
        ("Status", LHStatus.Name(run.status)),
        ("Started", time_text(run.start_time)),
        ("Ended", end_text(run.start_time, run.end_time if has_ended else None)),
        ("Reason" if has_ended else "Now", reason),
        ("Result", truncate(value_text(results[0]), _RESULT_LENGTH_MAX) if results else ""),
    ]
    return [FieldList(facts)] if program else [FieldList(facts), threads]


def scheduled_wf_run(scheduled: ScheduledWfRun, details: list[tuple[str, str]]) -> list[Table | FieldList]:
    """A schedule with the details that the contract lacks, and the inputs of its WfRuns."""
    facts = [
        ("Schedule", scheduled.id.id),
        ("WfSpec", wf_spec_id(scheduled.wf_spec_id)),
        ("Cron", scheduled.cron_expression),
        *details,
        ("Parent", run_name(scheduled.parent_wf_run_id) if scheduled.HasField("parent_wf_run_id") else ""),
        ("Created", time_text(scheduled.created_at)),
    ]
    inputs = [[name, value_text(value)] for name, value in sorted(scheduled.variables.items())]
    return [FieldList(facts), Table(["VARIABLE", "VALUE"], inputs)] if inputs else [FieldList(facts)]


def node_runs(runs: Iterable[NodeRun], program: Program | None = None) -> Table:
    """NodeRuns, one per row. A Python workflow's generated nodes appear only if they are open or have failed."""
    table = Table(["THREAD", "POSITION", "STEP", "STATUS", "STARTED", "TOOK", "TASK RUN", "ERROR"])
    for run in runs:
        is_hidden = is_internal(run.node_name) or (is_generated(run.thread_spec_name) and not _is_branch_step(run))
        is_hidden |= bool(program and program.places) and run.HasField("entrypoint") and run.id.thread_run_number > 0
        is_unused_timer = step_info(program, run.node_name).role == "deadline" and run.status == LHStatus.EXCEPTION
        if (is_hidden and run.status == LHStatus.COMPLETED) or is_unused_timer:
            continue
        table.rows.append(
            [
                str(run.id.thread_run_number),
                str(run.id.position),
                node_title(run.node_name),
                LHStatus.Name(run.status),
                time_text(run.arrival_time),
                between(run.arrival_time, run.end_time) if run.HasField("end_time") else "",
                run.task.task_run_id.task_guid,
                _error(run.error_message, program),
            ]
        )
    return table


def _is_branch_step(run: NodeRun) -> bool:
    """Returns whether a node of a generated thread, such as a branch of `gather`, is listed as a step of the source."""
    return run.WhichOneof("node_type") not in ("entrypoint", "exit", "nop")


def _error(text: str, program: Program | None) -> str:
    shown = titled("", text)
    return without_edges(shown) if program else shown


def node_run(run: NodeRun, program: Program | None = None) -> list[Table | FieldList]:
    """One NodeRun with its failures."""
    facts = [
        ("NodeRun", f"{run_name(run.id.wf_run_id)}/{run.id.thread_run_number}/{run.id.position}"),
        ("Node", node_title(run.node_name)),
        ("Kind", (run.WhichOneof("node_type") or "nop").replace("_", " ")),
        ("Status", LHStatus.Name(run.status)),
        ("Arrived", time_text(run.arrival_time)),
        ("Ended", end_text(run.arrival_time, run.end_time if run.HasField("end_time") else None)),
        ("TaskRun", run.task.task_run_id.task_guid),
        ("Matures", time_text(run.sleep.maturation_time) if run.WhichOneof("node_type") == "sleep" else ""),
        ("Error", _error(run.error_message, program)),
    ]
    failures = Table(["FAILURE", "MESSAGE"], [[it.failure_name, _error(it.message, program)] for it in run.failures])
    return [FieldList(facts), failures] if run.failures else [FieldList(facts)]


def task_runs(runs: Iterable[TaskRun]) -> Table:
    """TaskRuns, one per row, with the result of the last attempt. A workflow's own code appears until it is done."""
    table = Table(["TASK RUN", "TASK DEF", "STATUS", "ATTEMPTS", "SCHEDULED", "RESULT"])
    for stored in runs:
        if is_activation(stored) and stored.status == TaskStatus.TASK_SUCCESS:
            continue
        run = task_run_as_call(stored)
        result = result_text(run.attempts[-1]) if run.attempts else ""
        if run.attempts and run.attempts[-1].HasField("error"):
            result = error_text(run.attempts[-1].error.message) or result
        table.rows.append(
            [
                run.id.task_guid,
                run.task_def_id.name,
                TaskStatus.Name(run.status),
                str(len(run.attempts)),
                time_text(run.scheduled_at),
                result,
            ]
        )
    return table


def task_run(run: TaskRun) -> list[Table | FieldList]:
    """One TaskRun with its inputs and attempts."""
    run = task_run_as_call(run)
    facts = [
        ("TaskRun", f"{run_name(run.id.wf_run_id)}/{run.id.task_guid}"),
        ("TaskDef", run.task_def_id.name),
        ("Status", TaskStatus.Name(run.status)),
        ("Scheduled", time_text(run.scheduled_at)),
        ("Timeout", f"{run.timeout_seconds} s"),
    ]
    inputs = Table(
        ["INPUT", "VALUE"], [[variable.var_name, value_text(variable.value)] for variable in run.input_variables]
    )
    attempts = Table(["ATTEMPT", "STATUS", "WORKER", "STARTED", "TOOK", "RESULT"])
    for number, attempt in enumerate(run.attempts):
        started = attempt.start_time if attempt.HasField("start_time") else None
        ended = attempt.end_time if attempt.HasField("end_time") else None
        attempts.rows.append(
            [
                str(number),
                TaskStatus.Name(attempt.status),
                attempt.task_worker_id,
                time_text(started) if started else "",
                between(started, ended) if started and ended else "",
                result_text(attempt),
            ]
        )
    return [FieldList(facts), inputs, attempts]


def variables(found: Iterable[Variable], program: Program | None = None) -> Table:
    """Variables, one per row, without the temporary ones of a Python workflow."""
    table = Table(["THREAD", "NAME", "VALUE"])
    for variable in found:
        if (name := variable_title(program, variable.id.name)) is not None:
            value = with_named_files(readable(variable.value)) if program else variable.value
            table.rows.append([str(variable.id.thread_run_number), name, value_text(value)])
    return table


def _value(variable: Variable, program: Program | None) -> str:
    return value_text(readable(variable.value) if program else variable.value)


def variable(found: Variable, program: Program | None = None, schema: Schema | None = None) -> list[Table | FieldList]:
    """One Variable. Of a Python workflow, it has a type only if there is the schema of its annotation."""
    kind = (found.value.WhichOneof("value") or "null").upper()
    if program:
        kind = annotation_text(schema) if schema else ""
    return [
        FieldList(
            [
                ("Variable", f"{run_name(found.id.wf_run_id)}/{found.id.thread_run_number}/{found.id.name}"),
                ("Type", kind),
                ("Value", _value(found, program)),
                ("Created", time_text(found.created_at)),
                ("WfSpec", wf_spec_id(found.wf_spec_id)),
            ]
        )
    ]


def external_event(event: ExternalEvent) -> list[Table | FieldList]:
    """An event that was sent to a WfRun."""
    return [
        FieldList(
            [
                ("Event", f"{run_name(event.id.wf_run_id)}/{event.id.external_event_def_id.name}/{event.id.guid}"),
                ("Content", value_text(event.content)),
                ("Created", time_text(event.created_at)),
                ("Claimed", "yes" if event.claimed else "not yet"),
            ]
        )
    ]


def external_events(events: Iterable[ExternalEvent]) -> Table:
    """External events, one per row."""
    table = Table(["EVENT", "GUID", "CREATED", "CLAIMED", "CONTENT"])
    for event in events:
        name, claimed = event.id.external_event_def_id.name, "yes" if event.claimed else "not yet"
        table.rows.append([name, event.id.guid, time_text(event.created_at), claimed, value_text(event.content)])
    return table


def workflow_events(events: Iterable[WorkflowEvent]) -> Table:
    """Events that a WfRun threw, one per row."""
    table = Table(["EVENT", "NUMBER", "THROWN", "CONTENT"])
    for event in events:
        name, number = event.id.workflow_event_def_id.name, str(event.id.number)
        table.rows.append([name, number, time_text(event.created_at), value_text(event.content)])
    return table


def correlated_event(event: CorrelatedEvent) -> list[Table | FieldList]:
    """The newest event of a key, and the runs that have received it. The contract does not show earlier ones."""
    reached = [run_name(found.wf_run_id) for found in event.external_events]
    unreached = "no run yet (this is the newest event of the key; any earlier ones may have)"
    return [
        FieldList(
            [
                ("Event", event.id.external_event_def_id.name),
                ("Key", event.id.key),
                ("Content", value_text(event.content)),
                ("Created", time_text(event.created_at)),
                ("Reached", ", ".join(reached) or unreached),
            ]
        )
    ]


def workflow_event(event: WorkflowEvent) -> list[Table | FieldList]:
    """An event that a WfRun threw."""
    name = event.id.workflow_event_def_id.name
    return [
        FieldList(
            [
                ("Event", f"{run_name(event.id.wf_run_id)}/{name}/{event.id.number}"),
                ("Content", value_text(event.content)),
                ("Thrown", time_text(event.created_at)),
            ]
        )
    ]


def wf_spec(spec: WfSpec, program: Program | None = None) -> list[Table | FieldList]:
    """A WfSpec: its variables, and the nodes of each thread unless they are generated from Python."""
    if is_python(spec) and (schemas := schemas_of(spec)):
        return _python_workflow(spec, schemas)
    facts = [
        ("WfSpec", wf_spec_id(spec.id)),
        ("Created", time_text(spec.created_at)),
        ("Entrypoint", thread_title(program, spec.entrypoint_thread_name)),
        ("Parent", spec.parent_wf_spec.wf_spec_name),
    ]
    declared = Table(["VARIABLE", "THREAD", "TYPE", "REQUIRED", "SEARCHABLE", "ACCESS"])
    nodes = Table(["THREAD", "STEP", "KIND", "THEN"])
    for name in sorted(spec.thread_specs.keys() - {INPUT_SCHEMAS}):
        thread = spec.thread_specs[name]
        title = thread_title(program, name)
        for declaration in named_variables(spec, name):
            declared.rows.append(
                [
                    declaration.var_def.name,
                    title,
                    type_of(declaration.var_def),
                    "yes" if declaration.required else "",
                    ", ".join(
                        [
                            *(["yes"] if declaration.searchable else []),
                            *(index.field_path for index in declaration.json_indexes),
                        ]
                    ),
                    WfRunVariableAccessLevel.Name(declaration.access_level).removesuffix("_VAR").lower(),
                ]
            )
        labels = _node_labels(list(nodes_in_order(thread)))
        for node_name, label in labels.items():
            node = thread.nodes[node_name]
            kind = (node.WhichOneof("node") or "").replace("_", " ")
            then = ", ".join(_edge(edge, labels) for edge in node.outgoing_edges)
            nodes.rows.append([title, label, kind, then])
    return [FieldList(facts), declared, *([] if is_python(spec) else [nodes])]


def _python_workflow(spec: WfSpec, schemas: Schema) -> list[Table | FieldList]:
    """A Python workflow with its parameters."""
    declared = named_variables(spec, spec.entrypoint_thread_name)
    searchable = [each.var_def.name for each in declared if each.searchable]
    searchable += [each.var_def.name + index.field_path[1:] for each in declared for index in each.json_indexes]
    facts = [
        ("WfSpec", wf_spec_id(spec.id)),
        ("Created", time_text(spec.created_at)),
        ("Returns", annotation_text(schemas["result"]) if "result" in schemas else ""),
        ("Searchable", ", ".join(searchable)),
    ]
    variables = [each.var_def for each in declared]
    defaults = {each.name: value_text(each.default_value) for each in variables if each.HasField("default_value")}
    return [FieldList(facts), inputs_table(schemas["inputs"], _masked(variables), defaults)]


def _masked(variables: Iterable[VariableDef]) -> set[str]:
    return {variable.name for variable in variables if variable.type_def.masked}


def task_def(found: TaskDef, schemas: Schema | None = None) -> list[Table | FieldList]:
    """A TaskDef and its inputs; with the annotations of its function if it has `schemas`."""
    returns = type_text(found.return_type.return_type) if found.return_type.HasField("return_type") else "nothing"
    if schemas and schemas.get("result"):
        returns = annotation_text(schemas["result"])
    facts = [
        ("TaskDef", found.id.name),
        ("Returns", returns),
        ("Description", found.description),
        ("Created", time_text(found.created_at)),
    ]
    if schemas:
        return [FieldList(facts), inputs_table(schemas["inputs"], _masked(found.input_vars), {})]
    inputs = Table(["INPUT", "TYPE"], [[variable.name, type_of(variable)] for variable in found.input_vars])
    return [FieldList(facts), inputs]


def workers(group: TaskWorkerGroup) -> list[Table | FieldList]:
    """The workers of a task; the one that has called last comes first."""
    found = newest_first(group.task_workers.values(), lambda worker: worker.latest_heartbeat.ToNanoseconds())
    rows = [[worker.task_worker_id, time_text(worker.latest_heartbeat)] for worker in found]
    return [Table(["WORKER", "LAST SEEN"], rows, complete=["WORKER"])]


def wf_spec_id(number: WfSpecId) -> str:
    """Returns name and version."""
    return f"{number.name} {number.major_version}.{number.revision}"


def type_of(variable: VariableDef) -> str:
    """Returns the declared type of a variable."""
    return type_text(variable.type_def) + (" masked" if variable.type_def.masked else "")


def result_text(attempt: TaskAttempt) -> str:
    """Returns output, error or exception of an attempt; empty if it has no result yet."""
    case = attempt.WhichOneof("result")
    if case == "output":
        return value_text(attempt.output)
    if case == "error":
        return f"{LHErrorType.Name(attempt.error.type)}: {attempt.error.message}"
    if case == "exception":
        return f"{attempt.exception.name}: {attempt.exception.message}"
    return ""


def error_text(error: str) -> str:
    """Returns an error for a cell of a table: its cause, without the traceback."""
    return reason_of(without_edges(titled("", error)))


def _node_labels(names: list[str]) -> dict[str, str]:
    """Returns the text for each node of a thread. Steps with the same title are numbered, so that edges stay exact."""
    totals = Counter(map(node_title, names))
    seen: Counter[str] = Counter()
    labels = {}
    for name in names:
        title = node_title(name)
        seen[title] += 1
        labels[name] = title if totals[title] == 1 else f"{title} ({seen[title]})"
    return labels


def _edge(edge: Edge, labels: dict[str, str]) -> str:
    return labels.get(edge.sink_node_name, edge.sink_node_name) + (
        " if ..." if edge.WhichOneof("edge_condition") else ""
    )


def end_text(start: Timestamp | None, end: Timestamp | None) -> str:
    """Returns the end and the time since `start`; empty if one of them is missing."""
    if start is None or end is None:
        return ""
    return f"{time_text(end)} (after {between(start, end)})"
