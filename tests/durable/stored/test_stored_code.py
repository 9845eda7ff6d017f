"""Open runs finish with the code of their version, if the worker may trust it."""

import asyncio
import gc
import itertools
import sys
import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import ModuleType
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import GetWfSpecSourceRequest, ReadChangesRequest
from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.admin.workflow_activation_pb2 import ActivationResult, StateChange
from littlehorse._connection.admin.workflow_code_pb2 import WfSpecCode
from littlehorse.client import AsyncClient, AsyncRun
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.durable.deploying.stored_code import put_with_code
from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.serving import versions
from littlehorse.durable.serving.states import keep
from littlehorse.durable.serving.trust import KEY_FILE, Trust
from littlehorse.durable.serving.versions import Version
from littlehorse.model import (
    DeleteWfSpecRequest,
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    PutTenantRequest,
    TaskRun,
    TaskStatus,
    WfRunId,
    WfSpecId,
)
from littlehorse.worker import Workers
from tests.support.driver import DEADLINE_SECONDS, eventually

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server", "folder")]

OLD_KEY, NEW_KEY = "o" * 16, "n" * 16
FIRST = WfSpecId(name="bill")
SOURCE = """
import logging
import os
from dataclasses import dataclass

from littlehorse.durable import receive, workflow

log = logging.getLogger("billing")

def fee(cents: int, rate: int) -> int:
    return cents * rate // 100

@dataclass
class Tariff:
    rate: int
    event: str = "paid"

    async def total(self, cents: int) -> int:
        return fee(cents, self.rate)

tariff = Tariff(int(os.environ.get("BILLING_RATE", "10")))  # computed, but stored because the WfSpec needs its event

@workflow
async def bill() -> int:
    cents = [fee(1000, 1)]
    for _ in range(2):
        cents.append(await receive(tariff.event, int))
        log.info("paid")
    return await tariff.total(sum(cents))

@workflow
async def parent() -> int:
    return await bill() + 1
"""
EDITS = {
    "fee": "commission",
    '        log.info("paid")\n': "",
    "// 100": "// 50",
    'log = logging.getLogger("billing")': "",
}
Load = Callable[..., Any]
_numbers = itertools.count()


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The user's configuration folder."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "configuration"))
    return tmp_path / "configuration"


@pytest.fixture
def load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Load:
    """Imports the program after some edits, in place of its earlier release."""

    def load(edits: dict[str, str] | None = None) -> ModuleType:
        text, path = SOURCE, tmp_path / str(next(_numbers)) / "billing.py"
        for old, new in (edits or {}).items():
            text = text.replace(old, new)
        path.parent.mkdir()
        path.write_text(text)
        monkeypatch.setitem(sys.modules, "billing", module := ModuleType("billing"))
        module.__file__ = str(path)
        exec(compile(text, path, "exec"), vars(module))
        return module

    return load


def stored_code(id: WfSpecId = FIRST) -> WfSpecCode:
    with LHConfig() as config:
        code: WfSpecCode = rpc_on(config.channel(), "GetWfSpecCode")(id)
        return code


async def until(run: AsyncRun, look: Callable[[list[TaskRun]], Any]) -> Any:
    """Returns the first true result of `look` for the TaskRuns of a run."""
    with LHConfig() as config:
        request = ListTaskRunsRequest(wf_run_id=WfRunId(id=run.id))
        return await asyncio.to_thread(
            eventually, lambda: look(list(config.stub().ListTaskRuns(request).results)), "the run gets there"
        )


async def refusal(run: AsyncRun) -> str:
    found: list[str] = await until(
        run, lambda tasks: [it.error.message for task in tasks for it in task.attempts if it.error.message]
    )
    return found[0]


async def pay(run: AsyncRun, activations: int) -> None:
    await run.send_event("paid", 495)
    await until(run, lambda tasks: sum(it.status == TaskStatus.TASK_SUCCESS for it in tasks) >= activations)


async def waiting_run(client: AsyncClient, program: Any) -> AsyncRun:
    """Returns a run that has rows, and needs two payments."""
    deploy(program.bill)
    run = await client.start(program.bill)
    async with Workers([program.bill]):
        await until(run, lambda tasks: any(it.status == TaskStatus.TASK_SUCCESS for it in tasks))
    return run


async def finish(run: AsyncRun, program: Any, payments: int = 2) -> Any:
    for _ in range(payments):
        await run.send_event("paid", 495)
    async with Workers([program.bill]):
        return await run.result(timeout=DEADLINE_SECONDS)


async def test_an_open_run_keeps_its_helpers_and_constants(
    load: Load, folder: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-1123, E-1125: one machine needs no set-up."""
    async with AsyncClient() as client:
        run = await waiting_run(client, load())
        monkeypatch.setenv("BILLING_RATE", "30")
        deploy((edited := load(EDITS)).bill)
        new = await client.start(edited.bill)
        assert [await finish(each, edited) for each in (run, new)] == [100, 606]
    assert (folder / KEY_FILE).stat().st_mode & 0o777 == 0o600
    assert "would not execute" not in caplog.text


@pytest.mark.slow
async def test_a_worker_loads_each_of_50_open_versions_once(load: Load, monkeypatch: pytest.MonkeyPatch) -> None:
    """An activation then costs the same with many versions as with few."""
    loaded: list[str] = []

    def counted(bundle: Bundle, own: OwnCode) -> Program:
        loaded.append(bundle.header)
        return Program(bundle, own)

    monkeypatch.setattr(versions, "Program", counted)
    async with AsyncClient() as client:
        runs = []
        for divisor in range(1, 51):
            program = load({"// 100": f"// {divisor}"})
            deploy(program.bill, force=True)
            runs.append(await client.start(program.bill))
        async with Workers([program.bill]):
            for activations in (1, 2):  # each round visits all versions
                for run in runs:
                    await pay(run, activations)
            results = [await run.result(timeout=DEADLINE_SECONDS) for run in runs]
    assert results == [(1000 // divisor + 990) * 10 // divisor for divisor in range(1, 51)]
    assert len(loaded) == len(set(loaded)) == 50


async def test_another_machine_needs_its_own_version(
    load: Load, folder: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-1125, E-1126: `anonymous` has all other rights here. Computed constants need no trust."""
    async with AsyncClient() as client:
        run = await waiting_run(client, load())
        (folder / KEY_FILE).unlink()
        async with Workers([load().bill]) as workers:  # they report that they lack the key
            await workers.ready()
        deploy((edited := load(EDITS)).bill, force=True)
        assert "bill, used by 1 open run: its code: the new workers would not execute it" in caplog.text
        caplog.clear()
        async with Workers([edited.bill]):
            await run.send_event("paid", 495)
            reason = await refusal(run)
        assert all(part in reason for part in ("version 0.0 of bill", "the right `code`", "the same LHC_CODE_KEY"))
        assert reason in caplog.text
        monkeypatch.setenv("BILLING_RATE", "30")
        assert await finish(run, load(), payments=1) == 100


async def test_a_key_is_introduced_and_replaced(
    load: Load, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-1125, E-1126: with a key, the user's file does not count, and the rows need a signature too."""
    async with AsyncClient() as client:
        continued, idle = [await waiting_run(client, load()) for _ in range(2)]
        monkeypatch.setenv("LHC_CODE_KEY", OLD_KEY)
        async with Workers([load(EDITS).bill]):
            unsigned = await client.start("bill")
            assert "its code is not signed with LHC_CODE_KEY" in await refusal(unsigned)
        deploy((first := load()).bill)
        async with Workers([first.bill]):
            await pay(continued, activations=2)
        monkeypatch.setenv("LHC_CODE_KEY", f"{NEW_KEY},{OLD_KEY}")
        deploy((edited := load(EDITS)).bill, force=True)
        assert "because its runs may be older than their LHC_CODE_KEY" in caplog.text
        await idle.send_event("paid", 495)
        assert await finish(continued, edited, payments=1) == 100
        async with Workers([edited.bill]):
            assert "its state is not signed with LHC_CODE_KEY" in await refusal(idle)
    assert NEW_KEY not in str(LHConfig())


async def test_a_key_covers_computed_constants(
    load: Load, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-1125: somebody without the key deploys the same code in another environment."""
    async with AsyncClient() as client:
        monkeypatch.setenv("BILLING_RATE", "99")
        deploy(load().bill)
        unsigned = await client.start("bill")
        monkeypatch.setenv("LHC_CODE_KEY", NEW_KEY)
        monkeypatch.setenv("BILLING_RATE", "30")
        deploy(load().bill, force=True)
        assert "Version 0.0 of bill, used by 1 open run: its code: the new workers would not execute it" in caplog.text
        signed = await client.start("bill")
        monkeypatch.setenv("BILLING_RATE", "10")
        async with Workers([(own := load()).bill]):
            assert "not signed with LHC_CODE_KEY" in await refusal(unsigned)
        assert await finish(signed, own) == 100, "it begins with the rate of its worker (03/E-3312)"


def test_a_signature_fits_one_tenant_workflow_and_digest() -> None:
    """03/E-1126"""
    trust = Trust("acme", "bill", (OLD_KEY,))
    code = WfSpecCode(signatures=[trust.sign_code("digest")], deployer="admin")
    trust.sign_rows("digest", signed := StateChange(id=b"2", base=b"1", rows=b"rows"))

    def signer(trust: Trust, digest: str = "digest", **fields: bytes) -> str | None:
        change = StateChange(**{"id": signed.id, "base": signed.base, "rows": signed.rows} | fields)
        return trust.remove_signature(digest, change)

    assert (trust.refusal("digest", code), signer(trust)) == (None, OLD_KEY)
    assert (bool(trust.refusal("other", code)), signer(trust, "other")) == (True, None)
    for other in (replace(trust, tenant="a"), replace(trust, workflow="b"), replace(trust, keys=(NEW_KEY,))):
        assert (bool(other.refusal("digest", code)), signer(other)) == (True, None)
    assert {signer(trust, id=b"3"), signer(trust, base=b""), signer(trust, rows=signed.rows + b" ")} == {None}


def test_a_short_key_is_refused(load: Load, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LHC_CODE_KEY", f"{NEW_KEY},short")
    for use in (deploy, lambda workflow: Workers([workflow])):
        with pytest.raises(ValueError, match="at least 16 characters"):
            use(load().bill)


async def test_code_must_match_the_digest_of_its_version(load: Load) -> None:
    """03/E-1125: the signature of the version stays, whatever a later caller stores."""
    deployment = Deployment([load().bill])
    with LHConfig() as config:
        deployment.register(config)  # it adds the types of the events to the request
        put_with_code(deployment.requests["bill"], load({"// 100": "// 1"}).bill.compile().code.bundle, config, 30)
    async with AsyncClient() as client, Workers([load(EDITS).bill]):
        assert "does not match the digest" in await refusal(await client.start("bill"))


def test_moved_lines_update_the_code_and_it_ends_with_its_version(load: Load) -> None:
    """03/E-1123, E-1124"""
    deploy(load().bill)
    before = Bundle.from_bytes(stored_code().bundle)
    deploy((moved := load({"import os": "import os\n\n"})).bill)
    after = Bundle.from_bytes(stored_code().bundle)
    assert (after.header, after.lines == before.lines) == (before.header, False)
    code = moved.bill.compile().code
    assert after == Bundle.from_bytes(code.bundle.with_provenance(code.provenance).to_bytes())
    with LHConfig() as config:
        config.stub().DeleteWfSpec(DeleteWfSpecRequest(id=FIRST))
    with pytest.raises(grpc.RpcError, match="Couldn't find code"):
        stored_code()


async def test_a_renamed_child_continues_on_the_workers_of_its_parent(load: Load) -> None:
    """04/TW-82"""
    deploy(load({"await receive(tariff.event, int)": "495"}).parent)
    async with AsyncClient() as client:
        run = await client.start("parent")
        deploy((renamed := load({"bill(": "invoice("})).parent)
        async with Workers([renamed.parent]):
            assert await run.result(timeout=DEADLINE_SECONDS) == 101


async def test_an_unfinished_activation_is_handed_back(load: Load) -> None:
    """04/TW-54d, TW-55a: and it has a heartbeat timeout, although it runs in a thread."""
    began, released = threading.Event(), threading.Event()
    program = load(
        {"def fee": "HOLD = []\n\ndef fee", "    return cents *": "    HOLD.pop()() if HOLD else 0\n    return cents *"}
    )
    deploy(program.bill)
    workers = Workers([program.bill], drain_seconds=0)
    assert workers._workers["bill-python-step"]._heartbeat_timeout.silence == 15
    program.HOLD.append(lambda: (began.set(), released.wait(DEADLINE_SECONDS)))
    async with AsyncClient() as client:
        run = await client.start("bill")
        async with workers:
            assert await asyncio.to_thread(began.wait, DEADLINE_SECONDS)
        assert "handed the task back" in await refusal(run)
        assert await finish(run, program) == 100
    released.set()


async def test_a_run_waits_for_a_worker_that_supplies_its_objects(load: Load) -> None:
    """03/E-1125: during a rolling release, the earlier workers get runs of the new version."""
    edits = {"def fee": "SEEN = []\n\ndef fee", "    return cents *": "    SEEN.append(1)\n    return cents *"}
    deploy(load(edits).bill)
    async with AsyncClient() as client:
        async with Workers([load().bill]):
            assert "has no billing.SEEN" in await refusal(run := await client.start("bill"))
        assert await finish(run, load(edits)) == 100


async def test_only_workers_see_rows_and_code(load: Load, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1120, E-1124"""
    hidden: list[bytes] = []

    def keep_and_note(version: Version, state: RunState, run_id: str, result: ActivationResult) -> None:
        hidden.extend((result.change.id, result.change.rows[:40]))
        keep(version, state, run_id, result)

    monkeypatch.setattr("littlehorse.durable.serving.worker.keep", keep_and_note)
    with LHConfig() as config:
        stub, channel = config.stub(), config.channel()
        stub.PutTenant(PutTenantRequest(id="default", output_topic_config={}))
        read = rpc_on(channel, "ReadChanges")
        feed = read(ReadChangesRequest(position="now"))
        async with AsyncClient() as client:
            run = await waiting_run(client, program := load())
            await finish(run, program)
        id = WfRunId(id=run.id)

        def has_read_the_end() -> bool:
            feed.MergeFrom(read(ReadChangesRequest(position=feed.position)))
            runs = (change.execution.wf_run for change in feed.changes)
            return any(each.id == id and each.HasField("end_time") for each in runs)

        eventually(lambda: has_read_the_end() or None, "the end of the run in the feed")
        shown = [
            feed,
            rpc_on(channel, "GetWfRunHistory")(id),
            rpc_on(channel, "GetWfSpecSource")(GetWfSpecSourceRequest(wf_spec_id=FIRST)),
            stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=id)),
            stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=id)),
        ]
        stub.PutTenant(PutTenantRequest(id="default"))
    assert (b"bill-python-step" in shown[0].SerializeToString(), len(hidden)) == (True, 4)
    hidden.append(stored_code().bundle[:40])
    assert not [part for part in hidden for message in shown if part in message.SerializeToString()]


def test_a_dropped_program_leaves_no_modules(load: Load) -> None:
    code = load().bill.compile().code

    def modules_after_loading() -> int:
        gc.collect()
        Program(code.bundle, code, shares_classes=False)
        return sum(name.startswith("_littlehorse_") for name in list(sys.modules))

    assert modules_after_loading() >= modules_after_loading()
