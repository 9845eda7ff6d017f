"""Moving a signed run or deleting its signatures needs the right, and nobody signs another person's draft."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import ChangeInboxTaskRequest
from littlehorse.client import Conflict, NotAllowed, Run
from littlehorse.model import CompleteUserTaskRunRequest, VariableValue
from tests.durable.signed_forms.forms import exported, open_form
from tests.durable.signed_forms.purchases import SignOff, raised
from tests.durable.signed_forms.staff import Staff, staff_of
from tests.support.driver import DEADLINE_SECONDS, LH, eventually

OPERATOR = "all:read,workflow:all,task:all,user-task:all,external-event:all"
PROGRAM = """
from dataclasses import dataclass

from littlehorse.durable import ask_signed, receive, workflow

@dataclass
class Release:
    approved: bool

@workflow
async def payout(euros: int) -> int:
    await ask_signed(Release, group="finance", shows="euros")
    await receive("delivered", None)
    return euros + 0
"""


@pytest.fixture(scope="module")
def staff(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Staff]:
    with staff_of(tmp_path_factory.mktemp("staff"), raised) as staff:
        assert staff.lh("admin", "principals", "put", "ops", "--acl", OPERATOR) == 0
        yield staff


def test_deleting_a_signature_early_needs_the_right(staff: Staff) -> None:
    """06/E-6521, E-6522."""
    run = staff.client("ops").start(raised, 900)
    staff.answer("ann", open_form(run, "finance"), SignOff(True))
    assert staff.lh("ops", "runs", "delete", run.id, "--override-signatures") != 0
    assert run.result(timeout=DEADLINE_SECONDS) == 901
    assert staff.lh("ops", "runs", "delete", run.id) == 0
    assert [it["signer"] for it in exported(run.id)] == ["ann"]
    assert staff.lh("admin", "runs", "delete", run.id, "--override-signatures") == 0
    assert run.id not in json.dumps(exported())


def complete_by_contract(staff: Staff, name: str, run: Run[Any]) -> Any:
    """Approves with the RPC that adds saved results, and returns the answer in the export."""
    id = staff.shown(name, open_form(run, "finance")).task.id
    request = CompleteUserTaskRunRequest(
        user_task_run_id=id, user_id=name, results={"approved": VariableValue(bool=True)}
    )
    staff.call(name, "CompleteUserTaskRun", request)
    return exported(run.id)[-1]["answer"]


@pytest.mark.parametrize(
    ("signer", "answer"), [("ann", {"approved": True, "remark": "mine"}), ("bob", {"approved": True})]
)
def test_only_its_author_signs_a_draft(staff: Staff, signer: str, answer: object) -> None:
    """06/E-6531."""
    run = staff.client("ops").start(raised, 900)
    form = staff.client("ann").user_task(open_form(run, "finance").id)
    form.save("ann", {"remark": "mine"})
    staff.call("ann", "ChangeInboxTask", ChangeInboxTaskRequest(id=staff.shown("ann", form).task.id, action="RELEASE"))
    assert complete_by_contract(staff, signer, run) == answer


def test_a_colleague_takes_over_a_refused_form_unless_its_author_works_on_it(staff: Staff) -> None:
    """06/E-6530, E-6531."""
    left, resumed = (staff.client("ops").start(raised, 900) for _ in range(2))
    for run in (left, resumed):
        staff.answer("ann", open_form(run, "finance"), {"approved": False, "remark": "refuse"})
    staff.client("ann").user_task(open_form(resumed, "finance").id).save("ann", {"remark": "again"})
    assert [staff.shown("bob", open_form(run, "finance")).is_returned for run in (left, resumed)] == [True, False]
    with pytest.raises(Conflict):
        staff.client("bob").user_task(open_form(resumed, "finance").id).claim("bob")
    staff.client("bob").user_task(open_form(left, "finance").id).claim("bob")
    assert complete_by_contract(staff, "bob", left) == {"approved": True}


@pytest.mark.slow
def test_a_release_leaves_signed_runs_on_their_version(staff: Staff, tmp_path: Path) -> None:
    """06/E-6511, E-6512. The signer of a form that is still open sees the move."""

    def deploy(name: str, surcharge: int, *flags: str) -> tuple[int, str]:
        program = tmp_path / f"release_{surcharge}" / "payouts.py"
        program.parent.mkdir(exist_ok=True)
        program.write_text(PROGRAM.replace("+ 0", f"+ {surcharge}"))
        staff.sign_in(name)
        done = subprocess.run([LH, "deploy", program, *flags], capture_output=True, text=True, timeout=120)
        return done.returncode, done.stdout + done.stderr

    def moves(run: Run[Any]) -> list[tuple[str, str, bool]]:
        return [(it["by"], it["value"], it["is_after_signature"]) for it in exported(run.id)[0]["changes"]]

    assert deploy("admin", 0)[0] == 0
    with subprocess.Popen([LH, "work", tmp_path / "release_0" / "payouts.py"]) as worker, ExitStack() as stack:
        stack.callback(worker.terminate)
        signed, waiting = (staff.client("ops").start("payout", inputs={"euros": 900}) for _ in range(2))
        staff.answer("ann", open_form(signed, "finance"), {"approved": True})
        open_form(waiting, "finance")
        eventually(lambda: signed.waits_for("delivered"), "it reads the answer")

        code, output = deploy("admin", 5, "--migrate")
        assert (code, f"1 signed ({signed.id})" in output) == (0, True), output
        staff.answer("bob", open_form(waiting, "finance"), {"approved": True})
        assert (moves(signed), moves(waiting)) == ([], [("admin", "0.1", False)])

        with pytest.raises(NotAllowed, match="override-signatures"):
            signed.migrate(override_signatures=True)
        assert deploy("admin", 5, "--migrate", "--override-signatures")[0] == 0
        assert moves(signed) == [("admin", "0.1", True)]
        signed.send_event("delivered")
        assert signed.result(timeout=DEADLINE_SECONDS) == 905
