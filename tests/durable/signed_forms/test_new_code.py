"""A rescue or a rerun with new code is shown with the signatures, and overrides them only with the right."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse._connection.admin.admin_pb2 import CreateRepairRequest, GetRepairRequest
from littlehorse.client import Conflict, Run, RunFailed
from littlehorse.client.catalog.signature_export import Selection, read_page
from littlehorse.durable import deploy
from littlehorse.worker import Workers
from tests.durable.changes.company import PRELUDE, WORLD
from tests.durable.signed_forms.forms import open_form
from tests.durable.signed_forms.programs import payment
from tests.durable.signed_forms.staff import Staff, staff_of
from tests.durable.versions.releases import Shop
from tests.support.driver import DEADLINE_SECONDS, eventually

PROGRAM = """
from littlehorse.durable import ask_signed

@dataclass
class Approval_N:
    given: bool

@task(retries=0)
async def transfer_N(euros: int) -> int:
    WORLD.call("bank", euros)
    return euros

@workflow(searchable=["net", "total"])
async def main_N(net: int) -> int:
    total: int = net + 19
    hidden = net + 1
    await ask_signed(Approval_N, group="a", notes=f"Fee {hidden}")
    return await transfer_N(total + 0)
"""
SHOWN = {"net + 19": "net + 1900"}
NOTED = {"net + 1\n": "net + 2\n", "total + 0": "total + hidden"}
LATER = {"total + 0": "total + 5"}
OPERATOR = "all:read,workflow:all,task:all,user-task:all"


@pytest.fixture(scope="module")
def staff(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Staff]:
    with staff_of(tmp_path_factory.mktemp("staff"), payment) as staff:
        assert staff.lh("admin", "principals", "put", "ops", "--acl", OPERATOR) == 0
        yield staff


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Shop:
    return Shop(tmp_path, monkeypatch)


@contextmanager
def released(staff: Staff, shop: Shop, edits: dict[str, str] | None = None) -> Iterator[None]:
    staff.sign_in("worker")
    definitions = shop.load(edits, PRELUDE + PROGRAM)
    deploy(*definitions)
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(portal.call(Workers, definitions)):
        yield


@pytest.fixture
def failed(staff: Staff, shop: Shop) -> Run[Any]:
    """A run whose payment of 119 has failed after Ann's signature, for an operator who cannot override it."""
    WORLD.down.add("bank")
    with released(staff, shop):
        run = staff.client("ops").start(f"main-{shop.number}", inputs={"net": 100})
        staff.answer("ann", open_form(run, "a"), {"given": True})
        with pytest.raises(RunFailed):
            run.result(timeout=DEADLINE_SECONDS)
    WORLD.reset()
    return run


def moves_of(staff: Staff, run: Run[Any]) -> list[tuple[object, ...]]:
    page = read_page(lambda rpc, request: staff.call("ops", rpc, request), Selection(run.wf_run_id))
    changes = (change for signature in page.signatures for change in signature["changes"])
    return [(it["by"], it["before"], it["is_after_signature"]) for it in changes if it["kind"] == "migration"]


def rescue(run: Run[Any], force: bool) -> Run[Any]:
    run.rescue(migrate=True, force=force)
    return run


def rerun(run: Run[Any], force: bool) -> Run[Any]:
    step = next(run.user_tasks()).form.replace("approval", "transfer")
    return run.rerun(step, migrate=True, force=force)


Move = Callable[[Run[Any], bool], Run[Any]]


@pytest.mark.parametrize(("move", "force"), [(rescue, False), (rescue, True), (rerun, False)])
def test_a_fix_after_the_form_needs_no_right_but_is_exported(
    staff: Staff, shop: Shop, failed: Run[Any], move: Move, force: bool
) -> None:
    """06/E-5718."""
    with released(staff, shop, LATER):
        moved = move(failed, force)
        assert moved.result(timeout=DEADLINE_SECONDS) == 124
    assert moves_of(staff, moved) == moves_of(staff, failed) == [("ops", "0.0", True)]


@pytest.mark.parametrize(("move", "edits", "paid"), [(rescue, SHOWN, 2000), (rescue, NOTED, 221), (rerun, SHOWN, 2000)])
def test_a_fix_of_what_was_signed_needs_force_and_the_right(
    staff: Staff, shop: Shop, failed: Run[Any], move: Move, edits: dict[str, str], paid: int
) -> None:
    """06/E-5718."""
    with released(staff, shop, edits):
        for force in (False, True):
            with pytest.raises(Conflict, match="override-signatures"):
                move(failed, force)
        assert (WORLD.calls, moves_of(staff, failed)) == ([], [])
        moved = move(staff.client("admin").run_by_id(failed.id), True)
        assert moved.result(timeout=DEADLINE_SECONDS) == paid
    assert moves_of(staff, moved) == [("admin", "0.0", True)]


def test_a_bulk_repair_has_the_right_of_its_creator(staff: Staff, shop: Shop, failed: Run[Any]) -> None:
    """06/E-5714, E-5718."""

    def repair(name: str) -> str:
        request = CreateRepairRequest(does="rescue", runs=[failed.id], migrates=True, force=True)
        asked = GetRepairRequest(id=staff.call(name, "CreateRepair", request).id)
        (found,) = eventually(lambda: staff.call(name, "GetRepair", asked).results, "it has a result")
        return str(found.result)

    with released(staff, shop, SHOWN):
        assert [repair("ops"), repair("admin")] == ["refused", "good"]
    assert moves_of(staff, failed) == [("admin", "0.0", True)]
