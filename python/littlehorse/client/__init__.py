"""A client for programs that use workflows: start a run by key, wait for its result, send events, answer user tasks.

`AsyncClient` is for programs with an event loop, `Client` for all others. Both have the same methods. For everything
else, call the RPCs of `LHConfig().stub()`.

The source is in `asynchronous/`. The build generates `synchronous/` from it by removing `await` and similar keywords,
as psycopg 3 does. A common class or a wrapper would need no second copy, but editors and type checkers would then show
neither the documentation nor the return type of a method.
"""

from littlehorse.client.asynchronous.client import AsyncClient
from littlehorse.client.asynchronous.prepared import AsyncPreparedStart
from littlehorse.client.asynchronous.run import AsyncRun
from littlehorse.client.asynchronous.schedule import AsyncSchedule
from littlehorse.client.asynchronous.starts import AsyncJobStarter, AsyncWorkflowStarter
from littlehorse.client.asynchronous.task_queue import AsyncTaskQueue
from littlehorse.client.asynchronous.user_task import AsyncUserTask
from littlehorse.client.errors import (
    ClientError,
    Conflict,
    InvalidRequest,
    MaskedValue,
    NotAllowed,
    NotFound,
    RequestFailed,
    RunFailed,
    StartsFailed,
    TimedOut,
    Unreachable,
)
from littlehorse.client.events import Event, SentEvent
from littlehorse.client.following import Progress, StepChange
from littlehorse.client.forms import Field, UserTaskStatus
from littlehorse.client.holds import LegalHold
from littlehorse.client.run_events import RunEvents
from littlehorse.client.run_lists import Range, RunFilters, RunPage, RunRow
from littlehorse.client.schedule_status import ScheduleStart, ScheduleStatus
from littlehorse.client.synchronous.client import Client
from littlehorse.client.synchronous.prepared import PreparedStart
from littlehorse.client.synchronous.run import Run
from littlehorse.client.synchronous.schedule import Schedule
from littlehorse.client.synchronous.starts import JobStarter, WorkflowStarter
from littlehorse.client.synchronous.task_queue import TaskQueue
from littlehorse.client.synchronous.user_task import UserTask
from littlehorse.client.waiting import Status
from littlehorse.durable.limit import Limit

__all__ = [
    "AsyncClient",
    "AsyncJobStarter",
    "AsyncPreparedStart",
    "AsyncRun",
    "AsyncSchedule",
    "AsyncTaskQueue",
    "AsyncUserTask",
    "AsyncWorkflowStarter",
    "Client",
    "ClientError",
    "Conflict",
    "Event",
    "Field",
    "InvalidRequest",
    "JobStarter",
    "LegalHold",
    "Limit",
    "MaskedValue",
    "NotAllowed",
    "NotFound",
    "PreparedStart",
    "Progress",
    "Range",
    "RequestFailed",
    "Run",
    "RunEvents",
    "RunFailed",
    "RunFilters",
    "RunPage",
    "RunRow",
    "Schedule",
    "ScheduleStart",
    "ScheduleStatus",
    "SentEvent",
    "StartsFailed",
    "Status",
    "StepChange",
    "TaskQueue",
    "TimedOut",
    "Unreachable",
    "UserTask",
    "UserTaskStatus",
    "WorkflowStarter",
]
