"""Starts runs by the contract alone, like a client in any language."""

from __future__ import annotations

from typing import Any

from littlehorse.model import PutExternalEventDefRequest, PutExternalEventRequest, RunWfRequest, WfRunId
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import DEADLINE_SECONDS

TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
WHOLE_TREE = ["run waiting", "  start waiting", "  step go", "  step go"]


def deploy(stub: Any) -> None:
    """Registers `empty`, whose runs have two spans, and `waiting`, which waits for the event `go` twice."""

    def waiting(thread: WorkflowThread) -> None:
        thread.wait_for_event("go")
        thread.wait_for_event("go")

    stub.PutExternalEventDef(PutExternalEventDefRequest(name="go"), timeout=DEADLINE_SECONDS, wait_for_ready=True)
    stub.PutWfSpec(Workflow("waiting", waiting).compile(), timeout=DEADLINE_SECONDS)
    stub.PutWfSpec(Workflow("empty", lambda thread: None).compile(), timeout=DEADLINE_SECONDS)


def start(stub: Any, workflow: str, *metadata: tuple[str, str]) -> str:
    """Starts a run; returns its id."""
    return str(stub.RunWf(RunWfRequest(wf_spec_name=workflow), metadata=metadata, timeout=DEADLINE_SECONDS).id.id)


def send_event(stub: Any, run_id: str) -> None:
    """Lets a run of `waiting` finish one step."""
    request = PutExternalEventRequest(wf_run_id=WfRunId(id=run_id))
    request.external_event_def_id.name = "go"
    request.content.SetInParent()
    stub.PutExternalEvent(request, timeout=DEADLINE_SECONDS, wait_for_ready=True)
