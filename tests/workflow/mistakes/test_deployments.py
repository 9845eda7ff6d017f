"""What a deployment refuses or logs."""

from __future__ import annotations

import subprocess
import sys
import uuid
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Annotated, Any

import pytest

from littlehorse import create_task_def, create_workflow_event_def, create_workflow_spec
from littlehorse.config import LHConfig
from littlehorse.model import PutUserTaskDefRequest, SearchWfSpecRequest, VariableType
from littlehorse.worker import LHType
from littlehorse.workflow import Workflow, WorkflowThread

pytestmark = pytest.mark.usefixtures("lh_server")

Copy = Callable[[WorkflowThread, Any], object]


@pytest.mark.parametrize("changing", [uuid.uuid4, lambda: datetime.now(UTC)])
def test_a_changing_value_is_not_deployed(changing: Callable[[], object]) -> None:
    """All runs would get the value of the deployment."""
    workflow = Workflow("example", lambda thread: thread.complete(str(changing())))
    with LHConfig() as config:
        with pytest.raises(ValueError, match=r"^Step 1-complete-EXIT of thread entrypoint is different each time"):
            create_workflow_spec(workflow, config)
        assert not config.stub().SearchWfSpec(SearchWfSpecRequest(name="example")).results


def throw_note(thread: WorkflowThread) -> None:
    """Shows its input, by way of another variable."""
    text = thread.declare_str("text")
    text.assign(thread.format("by {0}", thread.declare_str("note")))
    thread.throw_event("paid", text)


def deploy_with_card(copy: Copy) -> None:
    """Deploys a workflow with a masked variable, which `copy` uses."""
    with LHConfig() as config:
        create_workflow_event_def("paid", VariableType.STR, config)
        config.stub().PutUserTaskDef(PutUserTaskDefRequest(name="check"))
        workflow = Workflow("pays", lambda thread: copy(thread, thread.declare_str("card").masked()) and None)
        create_workflow_spec(workflow, config)


@pytest.mark.parametrize(
    ("copy", "place"),
    [
        (lambda t, card: t.fail("declined", "by the bank", card), "the failure of step 1-declined-EXIT"),
        (lambda t, card: t.assign_user_task("check", card), "the assignee of step 1-check-USER_TASK"),
        (lambda t, card: t.spawn_thread(throw_note, "c", {"note": card}), "the event of step 1-throw-paid"),
        (lambda t, card: t.throw_event("paid", card), "the event of step 1-throw-paid-THROW_EVENT"),
        (lambda t, card: t.assign_user_task("check", "ada").with_notes(card), "the notes of step 1-check-USER_TASK"),
    ],
)
def test_visible_copies_of_a_masked_variable_are_refused(copy: Copy, place: str) -> None:
    """01/MSK-1, MSK-3: the server would show them."""
    with pytest.raises(ValueError, match=f"^Workflow pays: the value of the masked variable card is shown in {place}"):
        deploy_with_card(copy)
    with LHConfig() as config:
        assert not config.stub().SearchWfSpec(SearchWfSpecRequest(name="pays")).results


def showing(clerk: str) -> Workflow:
    """Returns a workflow that shows a masked value, and has each kind of step that the server completes."""

    def steps(thread: WorkflowThread) -> None:
        thread.throw_event("paid", thread.declare_str("card").masked())
        thread.execute("thank")
        thread.assign_user_task("check", clerk)
        thread.run_wf("child", {})

    return Workflow("shows", steps)


def test_a_deployed_copy_lets_its_workers_start_but_no_edit_keep_it(caplog: pytest.LogCaptureFixture) -> None:
    """01/MSK-3: the RPC accepts it."""

    def thank() -> None: ...

    with LHConfig() as config:
        create_workflow_event_def("paid", VariableType.STR, config)
        create_task_def(thank, "thank", config)
        config.stub().PutUserTaskDef(PutUserTaskDefRequest(name="check"))
        create_workflow_spec(Workflow("child", lambda thread: None), config)
        config.stub().PutWfSpec(showing("ada").compile())
        create_workflow_spec(showing("ada"), config)
        with pytest.raises(ValueError, match="the masked variable card is shown"):
            create_workflow_spec(showing("bob"), config)
    place = "the event of step 1-throw-paid-THROW_EVENT"
    assert caplog.messages == [f"Workflow shows: the value of the masked variable card is shown in {place}"]


def test_visible_copies_of_a_masked_result_are_refused(caplog: pytest.LogCaptureFixture) -> None:
    """01/MSK-3: also in a child workflow, and behind the result of one."""

    async def issue() -> Annotated[str, LHType("code", masked=True)]:
        return "secret"

    def body(thread: WorkflowThread) -> None:
        thread.run_wf("throws", {"note": thread.execute("issue")})
        code = thread.wait_for_child_wf(thread.run_wf("issues"))
        thread.assign_user_task("check", "ada").with_notes(code)

    deploy_with_card(lambda _thread, _card: None)
    with LHConfig() as config:
        create_task_def(issue, "issue", config)
        create_workflow_spec(Workflow("throws", throw_note), config)
        create_workflow_spec(Workflow("issues", lambda thread: thread.complete(thread.execute("issue"))), config)
        assert caplog.messages == []
        with pytest.raises(ValueError, match="Leave it out") as refused:
            create_workflow_spec(Workflow("passes", body), config)
    start = "Workflow passes: the value of the masked result of task issue is shown in the"
    assert [line.partition(". ")[0] for line in str(refused.value).splitlines()] == [
        f"{start} event of step 1-throw-paid-THROW_EVENT of the child workflow throws",
        f"{start} notes of step 5-check-USER_TASK",
    ]


def test_other_uses_of_a_masked_variable_are_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    """The server masks copies and results, and comparisons show no value."""

    def use(thread: WorkflowThread, card: Any) -> None:
        thread.declare_str("again").assign(card)
        thread.throw_event("paid", thread.format("{0}", card.is_equal_to("")))
        thread.declare_bool("is-empty").assign(card.is_equal_to(""))
        thread.spawn_thread(lambda child: child.declare_str("own") and None, "child", {"own": card})
        thread.complete(card)

    deploy_with_card(use)
    assert caplog.messages == []


def test_a_server_on_this_machine_causes_no_warning() -> None:
    """The warning about encryption is logged once in a process, so the test needs a new one."""
    program = "from littlehorse.client import Client\nwith Client() as client: print(list(client.user_tasks(user='a')))"
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=True)
    assert (result.stdout, "encrypted" in result.stderr) == ("[]\n", False)
