"""The hidden steps of WfSpecs that earlier releases compiled run only for their own runs, and on their own workers."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf.json_format import ParseDict

from littlehorse import create_task_def
from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import Limit
from littlehorse._connection.admin.client import rpc_on
from littlehorse.client import AsyncClient, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, task, workflow
from littlehorse.durable.first_compiler.tasks import BUILT_IN_STEPS
from littlehorse.model import (
    CountTaskRunRequest,
    PutPrincipalRequest,
    PutWfSpecRequest,
    ServerACL,
    ServerACLs,
    TaskDefId,
    TaskStatus,
)
from littlehorse.testing import Server
from littlehorse.testing.plugin import set_environment
from littlehorse.worker import Workers
from littlehorse.worker.serving.former_children import FormerChildren
from tests.support.driver import DEADLINE_SECONDS

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]


@workflow
async def title(text: str) -> str:
    return text.title()


@workflow
async def shout(text: str) -> str:
    return text.upper()


@task
async def upper(text: str) -> str:
    return text.upper()


@workflow(name="shout")
async def shout_by_task(text: str) -> str:
    return await upper(text)


@workflow
async def net(text: str) -> str:
    return text.title()


@workflow
async def price(text: str) -> str:
    return await net(text.strip())


@workflow
async def order(text: str) -> str:
    return await price(text)


@workflow(name="order")
async def order_without_child(text: str) -> str:
    return text.lower()


@workflow
async def unserved(text: str) -> str:
    return text.upper()


def deploy_released(*definitions: Any) -> None:
    """Registers the WfSpecs that af9c8fda has compiled from these functions."""
    requests = json.loads(Path(__file__).with_name("built_in_steps_af9c8fda.json").read_text())
    with LHConfig() as config:
        create_task_def(BUILT_IN_STEPS["python-step"], "python-step", config)
        for definition in definitions:
            config.stub().PutWfSpec(ParseDict(requests[definition.name], PutWfSpecRequest()))


def waiting_steps() -> int:
    request = CountTaskRunRequest(task_def_name="python-step", status=TaskStatus.TASK_SCHEDULED)
    return LHConfig().stub().CountTaskRun(request).value


async def test_a_worker_gets_only_the_steps_of_its_workflows() -> None:
    """04/TW-79"""
    deploy_released(title, shout)
    calls: list[Any] = []

    @contextmanager
    def record(info: Any) -> Iterator[None]:
        calls.append(info)
        yield

    async with AsyncClient() as client:
        older = [await client.start(shout, "secret") for _ in range(20)]
        async with Workers([title], hooks=[record]):
            for _ in range(8):  # in every shard
                assert await (await client.start(title, "ab")).result(timeout=DEADLINE_SECONDS) == "Ab"
        assert (len(calls), waiting_steps()) == (8, 20)
        async with Workers([title, shout]):
            assert {await run.result(timeout=DEADLINE_SECONDS) for run in older} == {"SECRET"}


async def test_a_worker_that_names_no_workflow_gets_the_steps_of_all() -> None:
    """04/TW-79: as those of earlier releases do."""
    deploy_released(title, shout)
    async with AsyncClient() as client:
        runs = [await client.start(each, "ab") for each in (title, shout) * 10]
        async with Workers(BUILT_IN_STEPS, concurrency=1):
            assert [await run.result(timeout=DEADLINE_SECONDS) for run in runs] == ["Ab", "AB"] * 10
            assert await (await client.start(shout, "later")).result(timeout=DEADLINE_SECONDS) == "LATER"


async def test_a_version_without_steps_serves_those_of_open_runs() -> None:
    """04/TW-79"""
    deploy_released(shout)
    async with AsyncClient() as client:
        run = await client.start(shout, "ab")
        deploy(shout_by_task)
        async with Workers([shout_by_task]):
            assert await run.result(timeout=DEADLINE_SECONDS) == "AB"


async def test_the_children_of_an_earlier_version_are_served() -> None:
    """04/TW-82: although the stopped workers of that version are still listed."""
    deploy_released(net, price, order)
    async with Workers([order]) as earlier:
        await earlier.ready()
    async with AsyncClient() as client:
        run = await client.start(order, " ab ")
        deploy(order_without_child)
        async with Workers([order_without_child]):
            assert await run.result(timeout=DEADLINE_SECONDS) == "Ab"


async def test_the_children_of_a_withdrawn_version_are_served(monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-82: by workers that started before it was deployed."""
    monkeypatch.setattr("littlehorse.worker.RECONNECT_MAX_SECONDS", 0.2)
    deploy(order_without_child)
    async with AsyncClient() as client, Workers([order_without_child]):
        assert await (await client.start(order_without_child, "AB")).result(timeout=DEADLINE_SECONDS) == "ab"
        deploy_released(net, price, order)
        run = await client.start(order, " ab ")
        deploy(order_without_child)
        assert await run.result(timeout=DEADLINE_SECONDS) == "Ab"


@pytest.mark.parametrize("names", [{}, {"name": "python-step"}])
async def test_the_rights_of_a_worker_suffice_for_former_children(
    monkeypatch: pytest.MonkeyPatch, names: dict[str, Any]
) -> None:
    """04/TW-82: also to see their workers, but not those of other tasks."""
    everything = ServerACL(resources=["ACL_ALL_RESOURCES"], allowed_actions=["ALL_ACTIONS"])
    of_worker = ServerACL(resources=["ACL_TASK"], allowed_actions=["READ", "RUN"], **names)
    with Server() as server:
        set_environment(server, monkeypatch)
        deploy_released(net, price, order)
        deploy(order_without_child)
        config = LHConfig()
        for name, acl in (("admin", everything), ("anonymous", of_worker)):
            config.stub().PutPrincipal(PutPrincipalRequest(id=name, global_acls=ServerACLs(acls=[acl]), overwrite=True))
        children = FormerChildren(["order", "unknown"], config)
        assert await children.without_workers() == {"price", "net"}
        async with Workers([net]) as other_team:
            await other_team.ready()
            assert await children.without_workers() == {"price"}
        with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
            config.stub().GetTaskWorkerGroup(TaskDefId(name="upper"))
        await config.aclose()


async def test_steps_run_in_processes() -> None:
    """Another process can import the function of `python-step`."""
    deploy_released(title)
    async with AsyncClient() as client, Workers([title], in_processes=["python-step"]):
        assert await (await client.start(title, "ab")).result(timeout=DEADLINE_SECONDS) == "Ab"


async def test_a_former_child_with_its_own_workers_is_left_to_them() -> None:
    """04/TW-82"""
    deploy_released(net, price, order)
    deploy(order_without_child)
    config = LHConfig()
    children = FormerChildren(["order"], config)
    assert await children.without_workers() == {"price", "net"}
    async with Workers([net]) as other_team:
        await other_team.ready()
        assert await children.without_workers() == {"price"}
    await config.aclose()


async def test_a_former_child_is_not_left_to_the_workers_of_another_parent() -> None:
    """04/TW-82: they may leave it for the same reason, or stop."""
    deploy_released(net, price, order)
    config = LHConfig()
    async with AsyncClient() as client:
        run = await client.start(order, " ab ")
        deploy(order_without_child)
        async with Workers([order_without_child]):
            assert await run.result(timeout=DEADLINE_SECONDS) == "Ab"
            assert len(config.stub().GetTaskWorkerGroup(TaskDefId(name="python-step/price")).task_workers) == 1
            assert await FormerChildren(["order"], config)._workers_of("price") == set()
    await config.aclose()


async def test_absent_workers_do_not_use_up_a_limit_for_other_workflows() -> None:
    """04/TW-79"""
    deploy_released(title, shout)
    rpc_on(LHConfig().channel(), "PutLimit")(Limit(name="steps", task="python-step", running=1))
    async with AsyncClient() as client, Workers([title]):
        blocked = [await client.start(shout, "ab") for _ in range(2)]
        assert await (await client.start(title, "ab")).result(timeout=DEADLINE_SECONDS) == "Ab"
        assert any(["waits for its turn" in await run.explain() for run in blocked])


async def test_a_run_says_that_its_workflow_has_no_worker(caplog: pytest.LogCaptureFixture) -> None:
    """04/TW-81: the workers of other workflows do not count, but those that serve all do."""
    deploy_released(title, unserved)
    caplog.set_level("DEBUG", "littlehorse")
    async with AsyncClient() as client, Workers([title]) as workers:
        await workers.ready()
        assert "Worker of the built-in steps for workflow title: starting" in caplog.text
        run = await client.start(unserved, "ab")
        assert "no worker polls unserved: run `lh work` on a file that has the workflow unserved" in await run.explain()
        async with Workers(BUILT_IN_STEPS) as for_all:
            await for_all.ready()
        assert "no worker polls" not in await (await client.start(unserved, "ab")).explain()


def test_the_command_refuses_to_start_a_step(capsys: pytest.CaptureFixture[str]) -> None:
    """04/TW-78"""
    deploy_released(title)
    assert main(["tasks", "start", "python-step", "--var", "operation=x", "--var", "values=[]"]) == 1
    assert "only its own Python workflow can schedule" in capsys.readouterr().err


async def test_rights_for_the_names_of_the_task_defs_are_enough(monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-79, TW-83: for a version that stays in force, and for open runs of an earlier one."""
    everything = ServerACL(resources=["ACL_ALL_RESOURCES"], allowed_actions=["ALL_ACTIONS"])
    rights = [ServerACL(resources=["ACL_WORKFLOW"], allowed_actions=["ALL_ACTIONS"])]
    rights += [
        ServerACL(resources=["ACL_TASK"], allowed_actions=["ALL_ACTIONS"], name=it) for it in ("python-step", "upper")
    ]
    rights += [
        ServerACL(resources=["ACL_TASK"], allowed_actions=["RUN"], name=f"{it.name}-python-step")
        for it in (title, shout)
    ]
    with Server() as server:
        set_environment(server, monkeypatch)
        deploy_released(title, shout)
        async with AsyncClient() as client:
            runs = [await client.start(each, "ab") for each in (title, shout)]
            deploy(shout_by_task)
            for name, acls in (("admin", [everything]), ("anonymous", rights)):
                request = PutPrincipalRequest(id=name, global_acls=ServerACLs(acls=acls), overwrite=True)
                LHConfig().stub().PutPrincipal(request)
            with pytest.raises(grpc.RpcError, match="title-python-step"):
                deploy(title)
            async with Workers([title]) as workers, Workers([shout_by_task]):
                await workers.ready()
                assert workers.health().healthy
                assert [await run.result(timeout=DEADLINE_SECONDS) for run in runs] == ["Ab", "AB"]


async def test_a_job_cannot_schedule_a_step() -> None:
    """04/TW-78"""
    deploy_released(title)
    async with Workers(BUILT_IN_STEPS), AsyncClient() as client:
        job = await client.run_task("python-step", "{}", [1])
        with pytest.raises(RunFailed, match="only its own Python workflow can schedule"):
            await job.result(timeout=DEADLINE_SECONDS)
