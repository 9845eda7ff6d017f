"""Runs the case `event`: the delay from an event to a waiting run and caller, and the cost of many callers.

`callers`, `answered`, `threads_per_caller`, `memory_bytes_per_caller` and `all_answered_ms` describe the callers that
wait at once. The last includes the Python client's own work.
"""

import asyncio
import os
import time
from collections.abc import Callable
from pathlib import Path

import grpc

from bench.contract import TIMEOUT_S, Contract
from bench.percentile import spread
from bench.process import resident_bytes, wait_until_idle
from bench.server import Server, running_server
from bench.setting import Setting
from bench.summary import Summary, single_server
from littlehorse.model import AwaitWorkflowEventRequest, RunWfRequest, WfRunId, WorkflowEventDefId
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from littlehorse.workflow import Workflow, WorkflowThread

ARRIVES, THROWN = "bench-arrives", "bench-thrown"
WF_SPEC = "bench-crowd"
CONNECTIONS = 64
"""A connection carries a few hundred concurrent calls."""


def echo(thread: WorkflowThread) -> None:
    """Throws the content of the event that it receives."""
    thread.throw_event(THROWN, thread.wait_for_event(ARRIVES))


def event(setting: Setting) -> Summary:
    """Measures PutExternalEvent until AwaitWorkflowEvent is answered; then the cost of many concurrent callers."""
    data, log = setting.out / "event-data", setting.out / "event-server.log"
    with running_server(data, setting.shards, log, setting.lh) as server, Contract(server.address) as contract:
        contract.put_external_event_def(ARRIVES)
        contract.put_workflow_event_def(THROWN)
        contract.put_workflow(Workflow(WF_SPEC, echo))
        wait_until_idle(server.process_id)
        times = [_wake_ms(contract, f"event-{number}") for number in range(setting.sizes.lives)]
        contract.call("RunWf", RunWfRequest(wf_spec_name=WF_SPEC, id=WF_SPEC))
        callers_summary = asyncio.run(
            _measure_callers(setting.sizes.waiting_callers, server, lambda: contract.post(WF_SPEC, ARRIVES))
        )
    return (
        {"runs": len(times)}
        | spread(times, "ms")
        | callers_summary
        | single_server(setting.shards).as_keys()
        | {
            "errors": 0,
            "problems": []
            if callers_summary["answered"] == callers_summary["callers"]
            else ["a waiting caller got no answer"],
        }
    )


def _await_request(run: str) -> AwaitWorkflowEventRequest:
    return AwaitWorkflowEventRequest(wf_run_id=WfRunId(id=run), event_def_ids=[WorkflowEventDefId(name=THROWN)])


def _wake_ms(contract: Contract, run: str) -> float:
    """Returns the time from sending the event to the response for the caller that awaits the thrown event."""
    contract.call("RunWf", RunWfRequest(wf_spec_name=WF_SPEC, id=run))
    waiting = contract.stub.AwaitWorkflowEvent.future(_await_request(run), timeout=TIMEOUT_S)
    start = time.perf_counter()
    contract.post(run, ARRIVES)
    waiting.result()
    return (time.perf_counter() - start) * 1000


async def _measure_callers(callers: int, server: Server, throw: Callable[[], None]) -> Summary:
    """Measures the cost of so many waiting callers, and the time until the last of them is answered."""
    options = [("grpc.use_local_subchannel_pool", 1)]
    channels = [grpc.aio.insecure_channel(server.address, options=options) for _ in range(min(CONNECTIONS, callers))]
    stubs = [LittleHorseStub(channel) for channel in channels]
    threads, memory = _threads(server.process_id), resident_bytes(server.process_id)
    calls = [
        stubs[number % len(stubs)].AwaitWorkflowEvent(_await_request(WF_SPEC), timeout=TIMEOUT_S)
        for number in range(callers)
    ]
    await asyncio.to_thread(wait_until_idle, server.process_id)
    figures: Summary = {
        "callers": callers,
        "threads_per_caller": (_threads(server.process_id) - threads) / callers,
        "memory_bytes_per_caller": round((resident_bytes(server.process_id) - memory) / callers),
    }
    start = time.perf_counter()
    await asyncio.to_thread(throw)
    answers = await asyncio.gather(*calls, return_exceptions=True)
    figures["all_answered_ms"] = round((time.perf_counter() - start) * 1000, 1)
    figures["answered"] = sum(not isinstance(answer, BaseException) for answer in answers)
    for channel in channels:
        await channel.close()
    return figures


def _threads(process_id: int) -> int:
    """Returns the number of threads of a process. Raises OSError without /proc."""
    return len(os.listdir(Path(f"/proc/{process_id}/task")))
