"""Fetches the data of a WfRun from the server: everything for its description, or only its current steps.

Four functions return a `RunData`, and differ in how much of it they fill:

* `fetch_run_data` fetches all steps, tasks, variables and events, and the sources.
* `fetch_current_steps` fetches only the current step of some threads, what it waits for, and the origin of a failure.
* `fetch_newest_steps` adds a bounded number of earlier steps to the current steps.
* `fetch_failed_steps` adds the sources to the current steps, and earlier steps if they may explain a failure.

The parameter `call` sends an RPC by its name. An *archived* thread has ended and was spilled from the run's record.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import grpc
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.admin.admin_pb2 import (
    FailedHandler,
    GetPermitWaitRequest,
    GetPermitWaitResponse,
    GetWfSpecSourceRequest,
    HistoryOptions,
    WfRunHistory,
    WfSpecSource,
)
from littlehorse._connection.reads import (
    ABSENT_CODES,
    PERMISSION_DENIED,
    UNIMPLEMENTED,
    Call,
    all_results,
    find,
    if_permitted,
    ignoring,
)
from littlehorse._connection.rpc import Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.missing_results import MissingResult, missing_result_in
from littlehorse._definitions.spec_extensions import COMPUTING_TASK, RAISE, step_queue
from littlehorse._runs.fallback.names import is_branch
from littlehorse._runs.story.model import CheckpointLog
from littlehorse._runs.story.outcome import cancellation_of, outcome_of
from littlehorse._runs.story.program import Program, StepInfo, built_steps, program_of, step_info
from littlehorse._runs.story.python_values import raised_in
from littlehorse._runs.story.resumable.step_context import TracebackEntry, traceback_entries
from littlehorse._text.keys import KEY_PREFIX, id_of_key
from littlehorse._text.run_ids import is_run_name, run_id_of
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    HALTED,
    HALTING,
    RUNNING,
    STARTING,
    TASK_SCHEDULED,
    ExternalEvent,
    InactiveThreadRun,
    InactiveThreadRunId,
    ListExternalEventsRequest,
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    ListUserTaskRunRequest,
    ListVariablesRequest,
    ListWorkflowEventsRequest,
    NodeRun,
    NodeRunId,
    TaskDefId,
    TaskRun,
    TaskWorkerGroup,
    ThreadRun,
    UserTaskRun,
    Variable,
    WfRun,
    WfRunId,
    WfSpecId,
    WorkflowEvent,
)

# Default limit of archived threads. Each costs a call, and a run may have thousands.
ARCHIVED_THREADS = 100
# Maximum number of threads whose current steps are fetched. A run may wait in thousands of threads.
THREADS_MAX = 20
# The origin of a failure is searched among all steps of a run up to this number, otherwise among the newest ones.
_LISTED_STEPS_MAX = 3000
_NEWEST_STEPS = 200
# The largest page that the server returns. Each page costs time for every thread of the run.
PAGE_SIZE = 1000
# Reading this many steps takes the server about as long as a call.
_STEPS_PER_CALL = 100
# Maximum number of tasks that are fetched one by one, for a caller who may not list them.
_SINGLE_TASKS_MAX = 500


@dataclass(slots=True)
class RunData:
    """The data of one WfRun. `workers` has the worker group of each TaskDef with waiting tasks, or None."""

    run: WfRun
    nodes: list[NodeRun] = field(default_factory=list)
    tasks: list[TaskRun] = field(default_factory=list)
    user_tasks: list[UserTaskRun] = field(default_factory=list)
    variables: list[Variable] = field(default_factory=list)
    events: list[ExternalEvent] = field(default_factory=list)
    thrown: list[WorkflowEvent] = field(default_factory=list)
    archived: list[ThreadRun] = field(default_factory=list)
    workers: dict[str, TaskWorkerGroup | None] = field(default_factory=dict)
    # The waits for limits, by task guid. The wait of the run itself has the empty guid.
    permit_waits: dict[str, GetPermitWaitResponse] = field(default_factory=dict)
    # The end of the delay of its start, while it lasts.
    starts_at: Timestamp | None = None
    starts_after: str = ""
    """The run that it has replaced, as long as it waits for the cleanup of that."""
    blocked_handlers: tuple[FailedHandler, ...] = ()
    """The failed handlers that wait for a rescue, if the run may be waiting for them."""
    # By task guid; only after `fetch_checkpoints`.
    checkpoints: dict[str, tuple[CheckpointLog, ...]] = field(default_factory=dict)
    # Number of older archived threads that were not fetched.
    left_out: int = 0
    # The sources of a Python workflow, by major version and revision. A migrated run has several.
    programs: dict[tuple[int, int], Program | None] = field(default_factory=dict)
    # What a builder has said about its steps, by version, and then by the names of ThreadSpec and node.
    built: dict[tuple[int, int], dict[tuple[str, str], StepInfo]] = field(default_factory=dict)
    # The traceback with which a run of a resumable WfSpec has failed. It is fetched with the sources.
    traceback: tuple[TracebackEntry, ...] = ()
    # The parts that are missing because the caller may not read them, in words.
    forbidden: list[str] = field(default_factory=list)

    @property
    def omissions(self) -> str:
        """A sentence about the parts that the caller may not read; empty if there are none."""
        return f"You may not read these parts of the run: {'; '.join(self.forbidden)}." if self.forbidden else ""

    def program(self, version: WfSpecId) -> Program | None:
        """Returns the source of a version, if it has one that was fetched."""
        return self.programs.get((version.major_version, version.revision))

    def step_info(self, node: NodeRun) -> StepInfo:
        """Returns what the compiler or the builder has said about a step's node, or else what its name suggests."""
        id, thread = node.wf_spec_id, node.thread_spec_name
        built = self.built.get((id.major_version, id.revision), {}).get((thread, node.node_name))
        return built or step_info(self.program(id), node.node_name, thread, id.name)


def fetch_run_data(call: Call, wf_run_id: WfRunId, archived_threads: int = ARCHIVED_THREADS) -> RunData:
    """Fetches all data of a WfRun, with the newest of its archived threads."""
    run: WfRun = call(RPC.GetWfRun, wf_run_id)
    data = RunData(run, nodes=list_node_runs(call, wf_run_id))
    data.variables = all_results(call, RPC.ListVariables, ListVariablesRequest(wf_run_id=wf_run_id, limit=PAGE_SIZE))
    data.tasks = _fetch_tasks(call, data)
    kinds = {node.WhichOneof("node_type") for node in data.nodes}
    # Events may wait unclaimed, so their absence is reported even if no step has received one.
    with _omitting(data, "the events that were sent to it"):
        data.events = all_results(call, RPC.ListExternalEvents, ListExternalEventsRequest(wf_run_id=wf_run_id))
    with _omitting(data, "the events that it has emitted" if "throw_event" in kinds else ""):
        data.thrown = all_results(call, RPC.ListWorkflowEvents, ListWorkflowEventsRequest(wf_run_id=wf_run_id))
    with _omitting(data, "its user tasks" if "user_task" in kinds else ""):
        data.user_tasks = _fetch_user_tasks(call, data)
    # A thread may have started after the run was read.
    data.nodes = [node for node in data.nodes if node.id.thread_run_number <= run.greatest_threadrun_number]
    present = {thread.number for thread in run.thread_runs}
    archived = sorted({node.id.thread_run_number for node in data.nodes} - present)
    data.left_out = max(0, len(archived) - archived_threads)
    data.archived = [archived_thread(call, run, number) for number in archived[data.left_out :]]
    _add_origin(call, data)
    _fetch_workers(call, data)
    fetch_permit_waits(call, data)
    _fetch_blocked_handlers(call, data)
    return with_programs(call, data)


@contextmanager
def _omitting(data: RunData, part: str) -> Iterator[None]:
    """Leaves out a part that the caller may not read, and records that. An empty `part` is one that the run lacks."""
    with ignoring(PERMISSION_DENIED):
        yield
        return
    if part:
        data.forbidden.append(part)


def _fetch_tasks(call: Call, data: RunData) -> list[TaskRun]:
    """Fetches the tasks. Their list needs the right to read tasks, but a single one only that to read the run."""
    with ignoring(PERMISSION_DENIED):
        return all_results(call, RPC.ListTaskRuns, ListTaskRunsRequest(wf_run_id=data.run.id, limit=PAGE_SIZE))
    steps = [node for node in data.nodes if node.task.HasField("task_run_id")]
    steps.sort(key=lambda node: node.arrival_time.ToNanoseconds())
    if len(steps) > _SINGLE_TASKS_MAX:
        data.forbidden.append(f"the list of its tasks, of which the latest {_SINGLE_TASKS_MAX} are shown")
    found = (find(call, RPC.GetTaskRun, node.task.task_run_id) for node in steps[-_SINGLE_TASKS_MAX:])
    return [task for task in found if task is not None]


def _fetch_user_tasks(call: Call, data: RunData) -> list[UserTaskRun]:
    """Fetches the user tasks of the steps. For their list, the server reads all steps of the run at once."""
    ids = [node.user_task.user_task_run_id for node in data.nodes if node.user_task.HasField("user_task_run_id")]
    if len(ids) > len(data.nodes) // _STEPS_PER_CALL:
        return all_results(call, RPC.ListUserTaskRuns, ListUserTaskRunRequest(wf_run_id=data.run.id))
    # A step that has failed on arrival refers to a task that was never created (06/U-20).
    return [task for id in ids if (task := find(call, RPC.GetUserTaskRun, id)) is not None]


def with_programs(call: Call, data: RunData) -> RunData:
    """Adds the source of each version that the run and the fetched steps have."""
    for id in (data.run.wf_spec_id, *(node.wf_spec_id for node in data.nodes)):
        if (id.major_version, id.revision) not in data.programs:
            source = fetch_source(call, id) or WfSpecSource()
            data.programs[id.major_version, id.revision] = program_of(source)
            data.built[id.major_version, id.revision] = built_steps(source)
    if not data.traceback and data.program(data.run.wf_spec_id) and _raising_node(data) is not None:
        data.traceback = traceback_entries(fetch_exception_fields(call, data.run.id))
    return data


def _raising_node(data: RunData) -> NodeRun | None:
    """Returns the fetched step at which a run of a resumable WfSpec has ended with an exception."""
    last = data.run.thread_runs[0].current_node_position if data.run.status in (ERROR, EXCEPTION) else None
    raising = (it for it in data.nodes if it.node_name == RAISE and it.id.thread_run_number == 0)
    return next((it for it in raising if it.id.position == last), None)


def without_rescue(wf_run_id: WfRunId) -> WfRunId:
    """Returns the request for a history without the plan of a rescue, which takes the longer the deeper a tree is."""
    return WfRunId.FromString(wf_run_id.SerializeToString() + HistoryOptions(omits_rescue=True).SerializeToString())


def fetch_history(call: Call, wf_run_id: WfRunId) -> WfRunHistory:
    """Fetches the history of a run without the plan of its rescue."""
    history: WfRunHistory = call(RPC.GetWfRunHistory, without_rescue(wf_run_id))
    return history


def fetch_exception_fields(call: Call, wf_run_id: WfRunId) -> dict[str, Any]:
    """Fetches the fields of the exception that has ended a run; none if the caller cannot read them."""
    fields = ""
    with ignoring(PERMISSION_DENIED, UNIMPLEMENTED):
        fields = fetch_history(call, wf_run_id).exception.fields
    return dict(json.loads(fields)) if fields.startswith("{") else {}


def fetch_missing_result(call: Call, wf_run_id: WfRunId) -> MissingResult | None:
    """Fetches which result of a skipped step a run has failed for; None if it has failed for another reason."""
    return missing_result_in(fetch_exception_fields(call, wf_run_id))


def _add_origin(call: Call, data: RunData) -> None:
    """Adds the steps that have led to the failure of the run, with their tasks and their threads."""
    for place in outcome_of(data.run).path[-THREADS_MAX:]:
        number = place.thread_run_number
        id = NodeRunId(wf_run_id=data.run.id, thread_run_number=number, position=place.position)
        node = next((it for it in data.nodes if it.id == id), None)
        if node is None:
            data.nodes.append(node := call(RPC.GetNodeRun, id))
        if node.task.HasField("task_run_id") and all(it.id != node.task.task_run_id for it in data.tasks):
            data.tasks += _list_if_permitted(call, RPC.GetTaskRun, node.task.task_run_id)
        if all(it.number != number for it in (*data.run.thread_runs, *data.archived)):
            data.archived.append(archived_thread(call, data.run, number))


def fetch_program(call: Call, id: WfSpecId) -> Program | None:
    """Fetches the source of a version as a Program; None if `fetch_source` finds none."""
    source = fetch_source(call, id)
    return None if source is None else program_of(source)


def fetch_source(call: Call, id: WfSpecId) -> WfSpecSource | None:
    """Fetches the source of a version; None if the server has none, or the caller may not read it."""
    source: WfSpecSource | None = find(
        call, RPC.GetWfSpecSource, GetWfSpecSourceRequest(wf_spec_id=id), *ABSENT_CODES, UNIMPLEMENTED
    )
    return source


def fetch_failed_steps(call: Call, run: WfRun) -> RunData:
    """Fetches the current steps with their source. Of a Python workflow that has ended without saying where, fetches
    earlier steps too: it may have raised their failure again."""
    data = with_programs(call, fetch_current_steps(call, run))
    if data.program(run.wf_spec_id) is None or run.status not in (ERROR, EXCEPTION) or outcome_of(run).path:
        return data
    if count_steps(run) <= _LISTED_STEPS_MAX:
        data.nodes = list_node_runs(call, run.id)
    else:
        data.nodes = fetch_newest_steps(call, run, _NEWEST_STEPS).nodes
    data.variables = all_results(call, RPC.ListVariables, ListVariablesRequest(wf_run_id=run.id))
    tasks = [it for it in data.nodes if it.failures and it.task.HasField("task_run_id")]
    for node in sorted(tasks, key=lambda it: it.arrival_time.ToNanoseconds())[-THREADS_MAX:]:
        data.tasks += _list_if_permitted(call, RPC.GetTaskRun, node.task.task_run_id)
    present = {thread.number for thread in run.thread_runs}
    failed = sorted({node.id.thread_run_number for node in data.nodes if node.failures} - present)
    data.archived = [archived_thread(call, run, number) for number in failed[-THREADS_MAX:]]
    _add_origin(call, data)
    return with_programs(call, data)


def count_steps(run: WfRun) -> int:
    """Returns the least number of steps that a run has. Each archived thread has a first and a last one."""
    archived = max(0, run.greatest_threadrun_number + 1 - len(run.thread_runs))
    return sum(thread.current_node_position + 1 for thread in run.thread_runs) + 2 * archived


def list_node_runs(call: Call, wf_run_id: WfRunId) -> list[NodeRun]:
    """Fetches all NodeRuns of a WfRun."""
    return all_results(call, RPC.ListNodeRuns, ListNodeRunsRequest(wf_run_id=wf_run_id, limit=PAGE_SIZE))


def find_run(call: Call, wf_run_id: WfRunId) -> WfRun | None:
    """Fetches a WfRun; returns None if it was deleted."""
    run: WfRun | None = find(call, RPC.GetWfRun, wf_run_id)
    return run


def run_name_of_key(call: Call, text: str) -> str:
    """Returns the text if it is the id of a run, and else the latest run of the key KEY or `key:KEY` (08/E-1804)."""
    unknown = grpc.StatusCode.INVALID_ARGUMENT, PERMISSION_DENIED

    def exists(name: str) -> bool:
        return is_run_name(name) and find(call, RPC.GetWfRun, run_id_of(name), *unknown) is not None

    if not text.strip() or id_of_key(text) == text or exists(text):
        return text
    ids = [id_of_key(key) for key in dict.fromkeys([text, text.removeprefix(KEY_PREFIX)]) if key]
    for id in ids:
        history = find(call, RPC.GetWfRunHistory, without_rescue(WfRunId(id=id)), *unknown)
        if history and history.runs_of_key:
            return str(history.runs_of_key[-1].id)
        if exists(id):
            return id
    return ids[-1] if text.startswith(KEY_PREFIX) else text


def fetch_current_steps(call: Call, run: WfRun) -> RunData:
    """Fetches the current steps of all threads and what they wait for. The cost is independent of the run's history."""
    data = RunData(run)
    threads = [thread for thread in run.thread_runs if thread.status in (RUNNING, HALTING, HALTED)]
    if run.status in (ERROR, EXCEPTION):
        # `_add_origin` adds the steps of the other failed threads, unless the run has stored no outcome.
        threads = [thread for thread in run.thread_runs if thread.status in (ERROR, EXCEPTION)]
        threads = threads[:1] if outcome_of(run).path else threads
    if cancellation_of(run) is not None:
        threads = [thread for thread in run.thread_runs if thread.number == 0 or thread.status == HALTING]
    if len(threads) > THREADS_MAX and is_branch(threads[-1]):
        # Any branch may have the activation for which all others wait. It is then a step ahead of similar ones.
        threads[THREADS_MAX - 1] = max(threads[THREADS_MAX - 1 :], key=lambda it: it.current_node_position)
    for thread in threads[:THREADS_MAX]:
        position = NodeRunId(wf_run_id=run.id, thread_run_number=thread.number, position=thread.current_node_position)
        # A run that continues as new deletes its steps.
        with ignoring(*[grpc.StatusCode.NOT_FOUND] if run.status == RUNNING else []):
            node: NodeRun = call(RPC.GetNodeRun, position)
            if node.task.HasField("task_run_id"):
                data.tasks += _list_if_permitted(call, RPC.GetTaskRun, node.task.task_run_id)
            if node.user_task.HasField("user_task_run_id"):
                data.user_tasks += _list_if_permitted(call, RPC.GetUserTaskRun, node.user_task.user_task_run_id)
            data.nodes.append(node)
    _add_origin(call, data)
    _fetch_workers(call, data)
    fetch_permit_waits(call, data)
    _fetch_blocked_handlers(call, data)
    return data


def fetch_newest_steps(call: Call, run: WfRun, most: int) -> RunData:
    """Fetches the current steps, what they wait for, and about `most` steps before them. For runs with very many steps:
    the cost is independent of their number."""
    data = fetch_current_steps(call, run)
    known = {(node.id.thread_run_number, node.id.position) for node in data.nodes}
    # The first failed threads have the cause of a failure, and the newest running ones the reasons for waiting.
    failed = [it for it in run.thread_runs if it.status in (ERROR, EXCEPTION)] if run.status != RUNNING else []
    notable = (it for it in run.thread_runs if it.status != COMPLETED or it.number == 0 or raised_in(it.output))
    others = sorted(notable, key=lambda thread: (thread.status != RUNNING, -thread.number))
    threads = list({it.number: it for it in (*failed, *others)}.values())[:THREADS_MAX]
    for thread in threads:
        first = max(0, thread.current_node_position + 1 - most // len(threads))
        for position in range(first, thread.current_node_position + 1):
            if (thread.number, position) in known:
                continue
            id = NodeRunId(wf_run_id=run.id, thread_run_number=thread.number, position=position)
            node: NodeRun = call(RPC.GetNodeRun, id)
            data.nodes.append(node)
            if node.task.HasField("task_run_id"):
                data.tasks += _list_if_permitted(call, RPC.GetTaskRun, node.task.task_run_id)
    return data


def _fetch_blocked_handlers(call: Call, data: RunData) -> None:
    is_joining = any(node.HasField("wait_for_condition") and not node.HasField("end_time") for node in data.nodes)
    if data.run.status == RUNNING and is_joining:
        with ignoring(*ABSENT_CODES, PERMISSION_DENIED, UNIMPLEMENTED):
            data.blocked_handlers = tuple(it for it in fetch_history(call, data.run.id).failed_handlers if it.is_held)


def _fetch_workers(call: Call, data: RunData) -> None:
    def groups_of(name: str) -> list[TaskWorkerGroup | None]:
        return if_permitted(lambda: [find(call, RPC.GetTaskWorkerGroup, TaskDefId(name=name))], otherwise=[])

    add_workers(groups_of, data)


def add_workers(groups_of: Callable[[str], list[TaskWorkerGroup | None]], data: RunData) -> None:
    """Adds the workers that can get the run's waiting tasks. `groups_of` returns none if the caller may not read it."""
    for name in sorted({task.task_def_id.name for task in data.tasks if task.status == TASK_SCHEDULED}):
        # Built-in steps go to the workers of their workflow, and to those that name none (04/TW-81).
        workflows = (data.run.wf_spec_id.name, "") if name == COMPUTING_TASK else ()
        groups = [group for workflow in workflows for group in groups_of(step_queue(workflow)) if group is not None]
        # If either queue has no group, the group of the shared TaskDef is shown.
        if len(groups) == 2:
            workers = {id: worker for group in groups for id, worker in group.task_workers.items()}
            data.workers[name] = TaskWorkerGroup(id=groups[0].id, task_workers=workers)
        else:
            for group in groups_of(name):
                data.workers[name] = group


def fetch_permit_waits(call: Call, data: RunData) -> None:
    """Fetches for which limits the run and its waiting tasks wait, or until when its start is delayed."""
    waiting = [task.id.task_guid for task in data.tasks if task.status == TASK_SCHEDULED][:THREADS_MAX]
    # A LittleHorse server has no limits, and the run may have been deleted.
    with ignoring(*ABSENT_CODES, UNIMPLEMENTED):
        for guid in [""] if data.run.status == STARTING else waiting:
            id = data.run.id
            wait = call(RPC.GetPermitWait, GetPermitWaitRequest(wf_run_id=id, task_guid=guid))
            # A rescued child has no request of its own while an ancestor waits for its turn (04/L-7).
            while not guid and not wait.HasField("limit_use") and id.HasField("parent_wf_run_id"):
                id = id.parent_wf_run_id
                wait = call(RPC.GetPermitWait, GetPermitWaitRequest(wf_run_id=id))
            if wait.HasField("limit_use"):
                data.permit_waits[guid] = wait
            elif not guid:
                history = call(RPC.GetWfRunHistory, data.run.id)
                data.starts_after = history.starts_after.id
                data.starts_at = history.starts_at if history.HasField("starts_at") else None


def _list_if_permitted[Request, Response](call: Call, rpc: Rpc[Request, Response], request: Request) -> list[Response]:
    """Returns the response in a list; an empty list if the caller lacks the right for this part of the run (08/A-7)."""
    with ignoring(PERMISSION_DENIED):
        return [call(rpc, request)]
    return []


def archived_thread(call: Call, run: WfRun, number: int) -> ThreadRun:
    """Fetches a thread that has left the record of its run."""
    inactive: InactiveThreadRun = call(
        RPC.GetInactiveThreadRun, InactiveThreadRunId(wf_run_id=run.id, thread_run_number=number)
    )
    return inactive.thread_run
