"""The page of one run: its status, the reason why it waits or failed, its steps and its data."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.rescue import planning
from littlehorse._operations.rescue.skipped_steps import skipped_steps
from littlehorse._runs.display.call_tree import folded_tree
from littlehorse._runs.display.named_files import with_named_files
from littlehorse._runs.display.run_tree import RunTree
from littlehorse._runs.fallback.messages import in_own_words, titled
from littlehorse._runs.story import RunData, describe_run, fetch_newest_steps, fetch_run_data
from littlehorse._runs.story.attempts import equal_attempts, repeats_attempt
from littlehorse._runs.story.checkpoints import fetch_checkpoints
from littlehorse._runs.story.failure_trace import failure_traceback
from littlehorse._runs.story.model import NamedValue, Problem, Step, Task, Thread
from littlehorse._runs.story.outcome import outcome_of
from littlehorse._runs.story.positions import positions
from littlehorse._runs.story.program import Program
from littlehorse._runs.story.run_data import archived_thread, count_steps, with_programs
from littlehorse._runs.story.wait_reasons import handled_events
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.conversation import last_page
from littlehorse._web.dashboard.downloads.run_file import file_links
from littlehorse._web.dashboard.gaps import first_results, note_gap, omitting
from littlehorse._web.dashboard.graph import workflow
from littlehorse._web.dashboard.json_view import (
    DETAIL_TEXT_MAX,
    FORM_TEXT_MAX,
    LIST_TEXT_MAX,
    to_json_value,
    to_milliseconds,
)
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.rescue_choices import rescue_choices
from littlehorse._web.dashboard.rows import key_values, summary_of, wait_reason_row, wait_reason_rows
from littlehorse._web.dashboard.run_calls import run_calls
from littlehorse._web.dashboard.run_inputs import inputs_of_run
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.source_graph import lines_of
from littlehorse._web.dashboard.views.child_waits import child_wait
from littlehorse._web.dashboard.views.run_history import editable_value, run_history
from littlehorse.model import (
    DONE,
    NodeRun,
    NodeRunId,
    SearchWfRunRequest,
    WfRun,
)

# Of a run with more steps, the page has only the newest ones, except in the tree of calls.
STEPS_MAX = 3000
NEWEST_STEPS = 30
_WAITS_MAX = 20
_CHILDREN_MAX = 50
# Number of the awaited child runs whose own reasons are read.
_FOLLOWED_CHILDREN_MAX = 5


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the run with its threads, its steps without details, its workflow and the possible actions."""
    data, left_out = _fetch(client, query)
    run = data.run
    story = describe_run(data)
    waits, program = wait_reason_rows(data, story), story.program
    for wait in [wait for wait in waits if wait["kind"] == "run"][:_FOLLOWED_CHILDREN_MAX]:
        wait["below"] = child_wait(client, wait["subject"])
    return {
        "id": run_name(run.id),
        "parent": run_name(run.id.parent_wf_run_id) if run.id.HasField("parent_wf_run_id") else None,
        "workflow": workflow(client.wf_spec(run.wf_spec_id), program),
        "status": story.status,
        "started": to_milliseconds(story.started),
        "ended": to_json_value(story.ended),
        "result": to_json_value(next((it.output for it in story.threads if it.number == 0), None), DETAIL_TEXT_MAX),
        "about": key_values(client, run),
        "stands": waits[:_WAITS_MAX],
        "handlers": [wait_reason_row(it) for it in handled_events(story)[:_WAITS_MAX]],
        "rescue": _rescue(client, run) if story.status in ("ERROR", "EXCEPTION") else None,
        "hasFailedCleanup": story.outcome.is_of_cleanup,
        "others": max(0, len(waits) - _WAITS_MAX),
        "threads": [_thread(_with_editable_values(client, run, thread), program) for thread in story.threads],
        "positions": [
            {"thread": it.thread, "position": it.position, "state": it.state, "lines": lines_of(program, it.frames)}
            for it in positions(story)
        ],
        "traceback": to_json_value(failure_traceback(client.call, story), DETAIL_TEXT_MAX),
        "events": to_json_value(story.unclaimed_events, LIST_TEXT_MAX),
        "hasContinued": any(thread.start_time != run.start_time for thread in run.thread_runs[:1]),
        "answeredForms": sum(task.status == DONE for task in data.user_tasks),
        "children": _children(client, run),
        **run_history(client, run.id, story.status),
        "stepsLeftOut": left_out,
        "threadsLeftOut": data.left_out,
    }


def _rescue(client: ServerClient, run: WfRun) -> dict[str, Any] | None:
    """Returns how a failed run can continue, or why it cannot; None for an exception that no error has caused."""
    choices = rescue_choices(client.call, run)
    if choices is None:
        return None
    own = planning.Options(skip="own", thread=outcome_of(run).failed_thread)
    origin_skip = planning.decide(run.id, choices.plan, planning.Options(skip="origin"))
    own_skip = planning.decide(run.id, choices.plan, own)
    is_own_offered = own_skip.leaves_origin_failed and not own_skip.refusal
    return choices.to_json() | {
        "canSkip": not origin_skip.refusal,
        "skipped": skipped_steps(client.call, origin_skip).sentence(),
        "ownSkip": skipped_steps(client.call, own_skip).sentence() if is_own_offered else "",
    }


def _fetch(client: ServerClient, query: Query) -> tuple[RunData, int]:
    """Returns the data of the run `id`, and the number of its older steps that are left out."""
    run: WfRun = client.call(RPC.GetWfRun, query.run_id())
    steps = count_steps(run)
    if steps <= STEPS_MAX:
        data = fetch_run_data(client.call, run.id)
        if data.forbidden:
            note_gap(data.omissions)
        return data, 0
    data = fetch_newest_steps(client.call, run, NEWEST_STEPS)
    data.variables += client.variables(run.id)
    return with_programs(client.call, data), steps - len(data.nodes)


def view_text(client: ServerClient, query: Query) -> dict[str, str]:
    """Returns the history as `lh runs describe` formats it, to read, search or share it."""
    run: WfRun = client.call(RPC.GetWfRun, query.run_id())
    if client.program(run.wf_spec_id) is not None:
        with run_calls(client, run.id) as calls:
            text = folded_tree(calls.tree().root).render()
    else:
        story = describe_run(_fetch(client, query)[0])
        text = "\n".join(tree.render() for tree in RunTree(story, has_all_steps=False).trees())
    return {"text": to_json_value(text, DETAIL_TEXT_MAX)}


def view_inputs(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the original inputs of the run `id`. `unknown` names those without a value, also the `masked` ones."""
    found = inputs_of_run(client, query.run_id())
    most = DETAIL_TEXT_MAX if query.text("brief") else FORM_TEXT_MAX
    values = [{"name": name, "value": to_json_value(value, most)} for name, value in found.values.items()]
    return {"values": values, "unknown": found.unknown, "masked": sorted(found.masked)}


def view_step(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns all details of the step `position` of `thread` in the run `id`."""
    id = query.run_id()
    run: WfRun = client.call(RPC.GetWfRun, id)
    node_run_id = NodeRunId(
        wf_run_id=id, thread_run_number=query.number("thread", 0), position=query.number("position", 0)
    )
    node: NodeRun = client.call(RPC.GetNodeRun, node_run_id)
    data = RunData(run, nodes=[node])
    if node_run_id.thread_run_number not in {thread.number for thread in run.thread_runs}:
        data.archived.append(archived_thread(client.call, run, node_run_id.thread_run_number))
    if node.task.HasField("task_run_id"):
        data.tasks.append(client.call(RPC.GetTaskRun, node.task.task_run_id))
    if node.user_task.HasField("user_task_run_id"):
        # A step that failed on arrival refers to a task that was never created (06/U-20).
        with omitting("user tasks"):
            task = client.find(RPC.GetUserTaskRun, node.user_task.user_task_run_id)
            data.user_tasks += [] if task is None else [task]
    if node.external_event.HasField("external_event_id"):
        with omitting("the contents of events"):
            data.events.append(client.call(RPC.GetExternalEvent, node.external_event.external_event_id))
    if node.throw_event.HasField("workflow_event_id"):
        with omitting("the contents of emitted events"):
            data.thrown.append(client.call(RPC.GetWorkflowEvent, node.throw_event.workflow_event_id))
    fetch_checkpoints(client.call, data)
    [step] = [step for thread in describe_run(with_programs(client.call, data)).threads for step in thread.steps]
    failures = tuple(
        replace(it, problem=_with_titles(it.problem)) for it in step.failures if not repeats_attempt(step, it.problem)
    )
    step = replace(step, failures=failures, error=step.error and _with_titles(step.error))
    details: dict[str, Any] = to_json_value(step, DETAIL_TEXT_MAX)
    # The task of an internal step is not part of the source.
    details |= {"kind": "nop", "detail": None} if step.is_internal else {}
    attempts = step.detail.attempts if isinstance(step.detail, Task) else ()
    return details | {"title": step.name, "series": [len(it) for it in equal_attempts(attempts)]}


def _with_titles(problem: Problem) -> Problem:
    """Returns a problem for the page of its step, which already says where it comes from."""
    return replace(problem, message=titled(problem.name, problem.message), told=in_own_words(problem.told))


def _with_editable_values(client: ServerClient, run: WfRun, thread: Thread) -> Thread:
    variables = tuple(
        replace(variable, value=editable_value(client, run.wf_spec_id, variable.name, variable.value))
        for variable in thread.variables
    )
    return replace(thread, variables=variables)


def _thread(thread: Thread, program: Program | None) -> dict[str, Any]:
    return {
        "number": thread.number,
        "name": thread.name,
        "title": thread.title,
        "role": thread.role,
        "status": thread.shown_status,
        "started": to_milliseconds(thread.started),
        "ended": to_json_value(thread.ended),
        "error": to_json_value(_with_titles(thread.error) if thread.error else thread.raised, LIST_TEXT_MAX),
        "haltedBy": list(thread.halted_by),
        "origin": to_json_value(thread.origin),
        "variables": [_variable(each) for each in thread.variables],
        "steps": [_step(step) | {"lines": lines_of(program, step.frames)} for step in thread.steps],
    }


def _variable(variable: NamedValue) -> object:
    named = with_named_files(variable.value)
    shown = to_json_value(replace(variable, value=named), DETAIL_TEXT_MAX)
    if named is not variable.value:
        shown["value"]["isCut"] = True  # a correction must not begin with this text
    if files := file_links(variable.name, variable.value):
        shown["files"] = files
    # An agent keeps a second copy of its earlier messages in `_history`.
    page = None if variable.name == "_history" else last_page(variable.value)
    return shown if page is None else shown | {"conversation": page}


def _step(step: Step) -> dict[str, Any]:
    """Returns the data of a step that lists, diagrams and timelines show."""
    problem = step.failures[-1].problem if step.failures else step.error
    return {
        "position": step.position,
        "node": step.node,
        "title": step.detail.name if isinstance(step.detail, Task) and not step.frames else step.name,
        "kind": "nop" if step.is_internal else step.kind,
        "status": step.status,
        "arrived": to_milliseconds(step.arrived),
        "ended": to_json_value(step.ended),
        "attempts": len(step.detail.attempts) if isinstance(step.detail, Task) else 0,
        "passesOn": step.passes_on,
        "isHandled": bool(step.failures) and step.failures[-1].is_handled,
        "problem": None
        if problem is None
        else {"name": problem.name, "text": to_json_value(problem.told, LIST_TEXT_MAX)},
    }


def _children(client: ServerClient, run: WfRun) -> list[dict[str, Any]]:
    """Returns the child runs, the oldest first."""
    ids = first_results(
        client, RPC.SearchWfRun, SearchWfRunRequest(parent_wf_run_id=run.id), _CHILDREN_MAX, "child runs"
    )
    return [summary_of(child) for child in client.find_each(RPC.GetWfRun, ids)]
