"""Reads a run when it has ended, or after a short time, and then its result."""

# The server can hold a call open until a run ends, which is quicker and cheaper than polling. These RPCs are not part
# of the contract, so other servers or proxies may refuse them. `connection.waits` decides whether to try them: it
# limits the number of such calls, and pauses them for a while after a failure. Callers repeat the read until the run
# has ended.

from __future__ import annotations

import copy
import json
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from littlehorse._connection.admin.admin_pb2 import AwaitWfRunRequest
from littlehorse._connection.admin.run_start_pb2 import RunAndAwaitWfRequest
from littlehorse._connection.polling import POLL_SECONDS_MAX
from littlehorse._connection.reads import UNIMPLEMENTED
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._runs.fallback.names import named_task
from littlehorse.client.connection import CALL_SECONDS, AsyncConnection
from littlehorse.client.errors import ClientError, NotAllowed, NotFound, ignoring_status
from littlehorse.client.files import with_source
from littlehorse.client.foreign_results import may_be_foreign, read_foreign
from littlehorse.client.other_versions import may_have_other_names, rename_result, task_of_job
from littlehorse.client.values import read
from littlehorse.durable.deploying.job_workflow import encodes_files
from littlehorse.model import RunWfRequest, TaskDefId, VariableValue, WfRun, WfRunId

RESPONSE_SECONDS_MIN = 1.0
"""Time for a response when little or nothing of the caller's timeout is left."""

START_SECONDS = 3.0
"""Time for a start beyond the caller's timeout. Without a response, the caller cannot know whether the run exists."""


async def read_at_end(connection: AsyncConnection, id: WfRunId, seconds_left: float) -> WfRun:
    """Returns the run at its end, after POLL_SECONDS_MAX or `seconds_left`, or at once if the server cannot wait.

    Raises ClientError.
    """
    rpcs: Any = connection.rpcs
    # The count changes if the client is closed during the call.
    closings = connection.waits.closings
    response_seconds = min(max(seconds_left, RESPONSE_SECONDS_MIN), CALL_SECONDS)
    with connection.waits.permit() as is_permitted:
        if is_permitted and (wait := min(seconds_left, POLL_SECONDS_MAX)) > 0:
            request = AwaitWfRunRequest(wf_run_id=id, wait_ms=int(wait * 1000))
            try:
                run: WfRun = await connection.call(rpcs.AwaitWfRun, request, wait + RESPONSE_SECONDS_MIN)
                return run
            except NotFound:
                raise
            # Unless the client was closed, fall back to the plain read below, which raises if the problem is real.
            except ClientError:
                if connection.waits.closings != closings:
                    raise
                connection.waits.pause()
    return await connection.call(connection.rpcs.GetWfRun, id, response_seconds)


async def start_and_read_at_end(connection: AsyncConnection, run: RunWfRequest, end: float) -> WfRun | None:
    """Starts a run and reads it like `read_at_end`, in one call. `end` is a time of the monotonic clock.

    Returns None, without a start, if the server cannot wait. Raises ClientError.
    """
    rpcs: Any = connection.rpcs
    with connection.waits.permit() as is_permitted:
        if is_permitted and (left := end - time.monotonic()) > 0:
            request = RunAndAwaitWfRequest(run=run, wait_ms=int(min(left, POLL_SECONDS_MAX) * 1000))
            seconds = min(left + START_SECONDS, CALL_SECONDS)
            # A proxy may refuse every RPC outside the contract. The caller then starts the run with RunWf.
            with suppress(NotAllowed), ignoring_status(UNIMPLEMENTED):
                started: WfRun = await connection.call(rpcs.RunAndAwaitWf, request, seconds)
                return started
            connection.waits.pause()
    return None


async def _task_schemas(connection: AsyncConnection, task: TaskDefId) -> dict[str, Any]:
    rpcs: Any = connection.rpcs
    with ignoring_status(UNIMPLEMENTED):
        return dict(json.loads((await connection.call(rpcs.GetTaskDefSchema, task)).json or "{}"))
    return {}


class _ResultWriter(NamedTuple):
    """How a version writes its result."""

    schemas: Mapping[str, Any]
    encodes_files: bool


async def _writer_of_result(connection: AsyncConnection, run: WfRun) -> _ResultWriter:
    key = run.wf_spec_id.SerializeToString()
    writer: _ResultWriter | None = connection.recent.get(key)
    if writer is None:
        version = await connection.call(connection.rpcs.GetWfSpec, run.wf_spec_id)
        # The workflow of a job (a single task) has no schemas, so those of its TaskDef apply (09/E-1545).
        if not (schemas := schemas_of(version)) and (task := task_of_job(version)):
            schemas = await _task_schemas(connection, task)
        writer = _ResultWriter(schemas, encodes_files(version))
        connection.recent.put(key, writer)
    return writer


async def read_result(connection: AsyncConnection, run: WfRun, output: VariableValue, given: Any, declared: Any) -> Any:
    """Converts the output of a run by the `given` annotation, or for Any by the `declared` one of its function."""
    annotation = declared if given is Any else given
    with_source(output, connection.config)
    task_by_name = named_task(run.wf_spec_id.name) if declared is Any else None
    has_other_names = may_have_other_names(output, annotation)
    if has_other_names or (task_by_name and may_be_foreign(output, annotation)):
        output = copy.deepcopy(output)
        with suppress(NotAllowed, NotFound):  # the result is then read as it is
            writer = await _writer_of_result(connection, run)
            if task_by_name and not writer.schemas and may_be_foreign(output, annotation):
                return read_foreign(output, annotation, encodes_files=writer.encodes_files)
            if has_other_names:
                rename_result(output, annotation, writer.schemas, is_declared=given is Any)
    return read(output, annotation)
