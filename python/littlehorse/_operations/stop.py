"""Stops a thread of a run with the threads below it, and resumes it (03/E-701, E-702)."""

from __future__ import annotations

from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import (
    ResumeWfRunRequest,
    StopWfRunRequest,
    WfRunId,
)


def stop(call: Call, id: WfRunId, thread: int = 0) -> None:
    """Stops a thread. One that has ended stays as it is, and child runs continue."""
    call(RPC.StopWfRun, StopWfRunRequest(wf_run_id=id, thread_run_number=thread))


def resume(call: Call, id: WfRunId, thread: int = 0) -> None:
    """Lets a thread continue. Has no effect if it was not stopped."""
    call(RPC.ResumeWfRun, ResumeWfRunRequest(wf_run_id=id, thread_run_number=thread))
