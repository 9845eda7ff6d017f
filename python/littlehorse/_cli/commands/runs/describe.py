"""`lh runs describe`: shows what has happened in a run: as a tree of calls if it is in Python, else by its threads."""

from __future__ import annotations

import argparse

from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import Block, CommandResult, FieldList, Sentences, Table
from littlehorse._cli.display.repair_advice import repair_advice
from littlehorse._cli.display.show import end_text, wf_spec_id
from littlehorse._cli.display.source_listing import Listing, listings
from littlehorse._cli.display.wait_reasons import reasons
from littlehorse._cli.input.values import parse_wf_run_id, time_text, value_text
from littlehorse._connection.admin.admin_pb2 import InboxTask, WfRunHistory
from littlehorse._connection.admin.scheduled_time import origin_text
from littlehorse._connection.reads import ABSENT_CODES, UNIMPLEMENTED, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._operations.correct.effects import describe_tasks
from littlehorse._operations.holds import list_holds
from littlehorse._runs.calls.build import call_tree
from littlehorse._runs.calls.log import run_log
from littlehorse._runs.calls.records import RunRecords
from littlehorse._runs.display.call_tree import folded_tree, log_line, whole_tree
from littlehorse._runs.display.run_tree import RunTree, unclaimed_events
from littlehorse._runs.display.step_tree import short_value
from littlehorse._runs.display.terminal import heading, one_line
from littlehorse._runs.failed_handlers import advice_for, state_of
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.signatures import RunSignatures, change_text, read_run_signatures, signer_text
from littlehorse._runs.story import ARCHIVED_THREADS, RunData, Story, describe_run, fetch_run_data
from littlehorse._runs.story.checkpoints import fetch_checkpoints
from littlehorse._runs.story.failure_trace import failure_traceback
from littlehorse._runs.story.inputs import RunInputs, fetch_inputs
from littlehorse._runs.story.outcome import root_failure
from littlehorse._runs.story.run_data import fetch_exception_fields
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse._values.readers.durations import duration_text
from littlehorse._values.readers.timestamps import from_milliseconds
from littlehorse.client.catalog.signature_export import answer_texts
from littlehorse.model import (
    ExternalEventList,
    NodeRunList,
    TaskRunList,
    UserTaskRunList,
    VariableList,
    VariableValue,
    WfSpec,
    WorkflowEventList,
)

LOG_ENTRIES_MAX = 10
_HANDLERS_SHOWN = 5
"""Number of the latest failed handlers of a run that get a note."""


def add_describe_wf_run_arguments(run: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs describe`."""
    run.add_argument("wf_run", metavar="RUN", help="id of the run (PARENT_CHILD for a child run)")
    run.add_argument(
        "--all",
        action="store_true",
        help="fold nothing, and show the details of each step, the whole source and the whole log",
    )
    run.add_argument(
        "--archived",
        type=_count,
        default=ARCHIVED_THREADS,
        metavar="N",
        help=f"how many archived threads to show, newest first (default: {ARCHIVED_THREADS})",
    )


def describe_wf_run(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Fetches a WfRun with all its parts, and shows them."""
    # JSON output contains the messages of the contract, without archived threads.
    archived = 0 if arguments.output == "json" else arguments.archived
    data = fetch_run_data(connection.call, parse_wf_run_id(arguments.wf_run), archived)
    if arguments.output == "json":
        return CommandResult(_messages(data), [], data.omissions)
    fetch_checkpoints(connection.call, data)
    story = describe_run(data)
    history = find(connection.call, RPC.GetWfRunHistory, data.run.id) or WfRunHistory()
    traceback = failure_traceback(connection.call, story)
    source = [*listings(story, arguments.all), *([Listing.of_error(traceback)] if traceback else [])]
    head = _head(story, data)
    if story.program is not None:
        wf_spec = find(connection.call, RPC.GetWfSpec, story.wf_spec, *ABSENT_CODES) or WfSpec()
        head.pairs += _input_and_result(story, fetch_inputs(connection.call, story.id, wf_spec))
        steps = _calls(data, history, story, wf_spec, has_all_rows=arguments.all)
        notes: list[str] = []
    else:
        steps, notes = _threads(data, story, has_all_steps=arguments.all)
    fields = _original_fields(connection, story)
    notes = _notes(story, history, [*notes, data.omissions] if data.forbidden else notes, fields)
    notes += _holds(connection, story)
    signatures = _signatures(story, read_run_signatures(connection.call, data.user_tasks, history))
    blocks: list[Block] = [head, *source, *steps, *_corrections(history), *signatures]
    return CommandResult(_messages(data), blocks, "\n".join(notes))


def _original_fields(connection: Connection, story: Story) -> dict[str, object]:
    """Returns the fields of the error with which the run has failed, or one of its descendants."""
    if story.status == "ERROR" and (origin := story.outcome.original.run):
        with ignoring(*ABSENT_CODES):
            return fetch_exception_fields(connection.call, run_id_of(origin))
    return {}


def _holds(connection: Connection, story: Story) -> list[str]:
    with ignoring(*ABSENT_CODES, UNIMPLEMENTED):
        placed = (hold.placed for hold in list_holds(connection.call, story.id) if not hold.HasField("lifted"))
        return [f"{it.principal} has placed a legal hold on its case: {one_line(it.reason)}" for it in placed]
    return []


def _in_python(value: VariableValue) -> str:
    """Returns the beginning of a value, with Python's words for the constants."""
    match value.WhichOneof("value"):
        case None:
            return "None"
        case "bool":
            return str(value.bool)
    return short_value(value)


def _input_and_result(story: Story, inputs: RunInputs) -> list[tuple[str, str]]:
    given = "\n".join(f"{name} = {_in_python(value)}" for name, value in inputs.shown())
    output = story.threads[0].output if story.threads and story.status == "COMPLETED" else None
    return [("Input", given), ("Result", _in_python(output) if output and output.WhichOneof("value") else "")]


def _calls(data: RunData, history: WfRunHistory, story: Story, wf_spec: WfSpec, *, has_all_rows: bool) -> list[Block]:
    """Returns the tree of calls, the variables and the end of the log."""
    records = RunRecords(data.run, history=history).add(data.nodes, data.tasks, data.user_tasks)
    root = call_tree(records, lambda id: (wf_spec, data.program(id))).root
    blocks: list[Block] = [whole_tree(root, story) if has_all_rows else folded_tree(root, "  (--all shows them)")]
    blocks += unclaimed_events(story)
    if variables := story.threads[0].variables if story.threads else ():
        lines = [f"{one_line(variable.name)} = {_in_python(variable.value)}" for variable in variables]
        blocks.append(Listing([heading("Variables"), *lines]))
    if entries := run_log(records):
        shown = entries if has_all_rows else entries[-LOG_ENTRIES_MAX:]
        title = "Log" if shown == entries else f"End of the log (lh runs logs shows all {len(entries):,} entries)"
        blocks.append(Listing([heading(title), *(log_line(entry, story.wf_spec.name) for entry in shown)]))
    return blocks


def _threads(data: RunData, story: Story, *, has_all_steps: bool) -> tuple[list[Block], list[str]]:
    """Returns the trees of the threads, and notes about what they lack."""
    tree = RunTree(story, has_all_steps, folds_loops=not has_all_steps)
    blocks: list[Block] = list(tree.trees())
    notes = []
    if data.left_out:
        count = data.left_out + len(data.archived)
        notes.append(f"{data.left_out} older archived threads are not shown; --archived {count} shows all of them")
    if tree.folded:
        notes.append(f"Structural steps are hidden ({tree.folded}); --all shows them")
    return blocks, notes


def _notes(story: Story, history: WfRunHistory, about_steps: list[str], fields: dict[str, object]) -> list[str]:
    """Returns the sentences at the end."""
    notes = list(about_steps)
    if history.HasField("origin"):
        origin = history.origin
        step = node_title(origin.node_name)
        notes.insert(0, f"This is a rerun of {run_name(origin.wf_run_id)} from {step}, with its earlier steps")
    notes += [sentence for correction in history.corrections for sentence in describe_tasks(correction)]
    notes += [f"It was rerun as {run_name(id)}" for id in history.reruns]
    for handler in history.failed_handlers[-_HANDLERS_SHOWN:]:
        advice = advice_for(run_name(story.id), state_of(handler, story.status, history))
        notes.append(f"The handler of the event {handler.event} has failed with {one_line(handler.message)}. {advice}")
    if history.HasField("scheduled"):
        notes.append(origin_text(history.scheduled))
    if history.trace_id:
        notes.append(f"Trace: {history.trace_url or history.trace_id}")
    has_failed = story.status == "ERROR"
    advice = repair_advice(
        run_name(story.id),
        history,
        has_failed=has_failed,
        is_python=story.program is not None,
        is_of_cleanup=story.outcome.is_of_cleanup,
        fields=fields,
    )
    if advice:
        notes.append(advice)
    if history.key and not history.HasField("origin"):
        notes.append(f"It has followed an earlier run with the key {history.key}")
    if later := [id.id for id in history.runs_of_key if id != story.id and id not in history.reruns]:
        notes.append(f"Later runs with this key, the latest first: {', '.join(reversed(later))}")
    return notes


def _head(story: Story, data: RunData) -> FieldList:
    return FieldList(
        [
            ("WfRun", run_name(story.id)),
            ("WfSpec", wf_spec_id(story.wf_spec)),
            ("Status", story.status),
            ("Started", time_text(story.started)),
            ("Ended", end_text(story.started, story.ended)),
            ("Now" if story.ended is None else "Reason", reasons(story)),
            ("Cause", root.cause_id if (root := root_failure(data.run, data.nodes)) else ""),
            ("Code", _activations(data)),
        ]
    )


def _activations(data: RunData) -> str:
    """Says how long the run has waited for its own code, and how much of that time workers have executed it."""
    nodes = [it for it in data.nodes if it.node_name == ACTIVATION_NODE and it.HasField("end_time")]
    if not nodes:
        return ""
    guids = {it.task.task_run_id.task_guid for it in nodes}
    attempts = [it for task in data.tasks if task.id.task_guid in guids for it in task.attempts]
    total = sum(_seconds(it.arrival_time, it.end_time) for it in nodes)
    busy = sum(_seconds(it.start_time, it.end_time) for it in attempts if it.HasField("start_time"))
    count = "1 activation" if len(nodes) == 1 else f"{len(nodes):,} activations"
    return f"{count} took {duration_text(total)}, of which {duration_text(busy)} in workers"


def _seconds(start: Timestamp, end: Timestamp) -> float:
    return max(0, end.ToMilliseconds() - start.ToMilliseconds()) / 1000


def _corrections(history: WfRunHistory) -> list[Table]:
    """Returns a table of the variables that clients have corrected, if there are any."""
    rows = [
        [it.name, value_text(it.before), value_text(it.value), time_text(it.time), it.principal]
        for it in history.corrections
    ]
    return [Table(["CORRECTED", "BEFORE", "NOW", "TIME", "BY"], rows)] if rows else []


def _signatures(story: Story, found: RunSignatures) -> list[Block]:
    """Returns who has signed the forms of the run, and the values that were changed after they had opened."""
    rows = [_signature_row(signature.form) for signature in found.signatures]
    table = Table(["SIGNED BY", "GROUP", "TIME", "ANSWER"], rows, complete=["SIGNED BY"])
    blocks: list[Block] = [table] if rows else []
    lines = [f"Earlier signatures are in: lh signatures export {run_name(story.id)}"] if found.has_more else []
    if warning := found.warning():
        lines.append(f"{warning}:")
    for change in found.changes:
        lines.append(f"{time_text(from_milliseconds(change.time_ms))}  {one_line(change_text(change))}")
    lines += map(one_line, found.difference_texts())
    return [*blocks, Sentences(lines)] if lines else blocks


def _signature_row(form: InboxTask) -> list[str]:
    answer = ", ".join(f"{name} = {text}" for name, text in answer_texts(form).items())
    time = time_text(from_milliseconds(form.signature.time_ms))
    return [
        signer_text(form.signature),
        form.task.user_group,
        time,
        f"refused: {answer}" if form.repeated_as else answer,
    ]


def _messages(data: RunData) -> dict[str, Message]:
    return {
        "wfRun": data.run,
        "nodeRuns": NodeRunList(results=data.nodes),
        "taskRuns": TaskRunList(results=data.tasks),
        "userTaskRuns": UserTaskRunList(results=data.user_tasks),
        "variables": VariableList(results=data.variables),
        "externalEvents": ExternalEventList(results=data.events),
        "workflowEvents": WorkflowEventList(results=data.thrown),
    }


def _count(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r} is not a number of threads")
    return int(text)
