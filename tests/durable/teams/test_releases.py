"""The highest release stays in force, and what it changes also reaches existing runs and callers."""

import grpc
import pytest

from littlehorse._connection.admin.definition_owners_pb2 import ClaimReleasesRequest
from littlehorse._connection.admin.owners import Owners
from littlehorse._connection.admin.task_schema_pb2 import PutTaskDefWithSchemaRequest
from littlehorse._connection.reads import Call, find
from littlehorse.client import Client
from littlehorse.model import GetLatestWfSpecRequest, PutTaskDefRequest, SearchWfRunRequest, TaskDefId
from littlehorse.testing import Server
from littlehorse.workflow import Workflow
from tests.durable.teams.company import Company
from tests.support.driver import DEADLINE_SECONDS, eventually

NAME = 'application("shop")'
SHOP = """
@task(retries=NUMBER)
async def mail() -> None: ...

@workflow
async def price() -> int:
    return NUMBER
"""


def deploy(company: Company, source: str, number: int, release: object, flags: str = "") -> str:
    return company.release(shop=source.replace("NUMBER", str(number))).deploy(flags, LHC_WORKFLOW_RELEASE=str(release))


def stored(call: Call) -> list[object]:
    return [
        call("GetLatestWfSpec", GetLatestWfSpecRequest(name="price")),
        call("GetTaskDefSchema", TaskDefId(name="mail")),
    ]


@pytest.mark.parametrize("source", [NAME + SHOP, SHOP], ids=["named", "unnamed"])
def test_a_late_job_changes_nothing(company: Company, call: Call, source: str) -> None:
    """02/E-5400, E-5402: after a release without changes, and after a hotfix without a number."""
    company.reuses_processes = True
    deploy(company, source, 1, release=1)
    for number, release in ((1, 3), (4, "")):
        deploy(company, source, number, release)
        before = stored(call)
        assert "release 3 stays in force, because release 2 is older" in deploy(company, source, 2, release=2)
        assert stored(call) == before
    assert "release 3 stays in force" in deploy(company, source, 2, 2, "--check")
    assert "price 0.2" in deploy(company, source, 5, 1, "--reset-release")
    assert "stays in force" not in deploy(company, source, 6, release=2)
    assert '"retries": 6' in call("GetTaskDefSchema", TaskDefId(name="mail")).json


@pytest.mark.parametrize("source", [NAME + SHOP, SHOP], ids=["named", "unnamed"])
def test_a_repeated_job_does_not_undo_a_hotfix(company: Company, call: Call, source: str) -> None:
    """02/E-5404: unchanged code is no hotfix, and new code under the same number is no repetition."""
    company.reuses_processes = True
    for number, release in ((1, 7), (1, ""), (1, 7), (2, "")):
        assert "Nothing was deployed" not in deploy(company, source, number, release)
    hotfix = stored(call)
    for flags in ("--check", "--force"):
        assert "This code has been superseded" in deploy(company, source, 1, 7, flags)
    assert stored(call) == hotfix
    for number, release, flags in ((3, 7, ""), (1, 7, "--reset-release"), (1, 7, ""), (4, "", ""), (1, 8, "")):
        assert "Nothing was deployed" not in deploy(company, source, number, release, flags)
        assert f'"retries": {number}' in call("GetTaskDefSchema", TaskDefId(name="mail")).json


@pytest.mark.parametrize(
    "options",
    ["retention=NUMBER", 'limits=Limit("few", running=NUMBER)', 'schedules=Schedule("daily", "0 NUMBER * * *")'],
)
def test_a_hotfix_may_change_only_an_option(company: Company, options: str) -> None:
    """02/E-5404."""
    company.reuses_processes = True
    source = f"{NAME}\n@workflow({options})\nasync def price() -> None: ..."
    deploy(company, source, 1, release=7)
    deploy(company, source, 2, release="")
    assert "Nothing was deployed" in deploy(company, source, 1, release=7)


@pytest.mark.parametrize("source", [NAME + SHOP, SHOP], ids=["named", "unnamed"])
def test_a_hotfix_is_forgotten_with_its_definitions(company: Company, lh_server: Server, source: str) -> None:
    """02/E-5404."""
    company.reuses_processes = True
    deploy(company, source, 1, release=7)
    deploy(company, source, 2, release="")
    lh_server.forget_everything()
    for number in (3, 1):
        assert "Nothing was deployed" not in deploy(company, source, number, release=7)


def test_a_late_job_restores_nothing_that_was_pruned(company: Company, call: Call) -> None:
    """02/E-5401."""
    larger = f'{NAME}{SHOP}\n@task(schedules=Schedule("nightly", "0 2 * * *"))\nasync def dun() -> None: ...'
    deploy(company, larger, 1, release=1)
    deploy(company, NAME + SHOP, 1, 10**20, "--prune")
    assert "Nothing was deployed" in deploy(company, larger, 1, 2, "--migrate")
    assert list(Owners(call).by_definition) == [("task", "mail"), ("workflow", "price")]
    assert find(call, "GetTaskDef", TaskDefId(name="dun")) is None
    assert f"Its highest release is {10**20}." in company.lh("applications get shop")
    old = company.release(shop=NAME + SHOP.replace("NUMBER", "1"))
    company.start("work shop.py --deploy", old.folder, {"LHC_WORKFLOW_RELEASE": "2"}).await_work()


def test_the_server_refuses_a_job_that_was_overtaken(company: Company, call: Call) -> None:
    """02/E-5400: such a job has passed its own comparison, as does a deployment of an earlier SDK."""
    deploy(company, SHOP, 1, release=1)
    deploy(company, SHOP, 1, release=3)
    before = stored(call)
    call("PutWfSpec", Workflow("price", lambda thread: None, release=2).compile())
    task = {"name": "mail", "return_type": call("GetTaskDef", TaskDefId(name="mail")).return_type}
    call(
        "PutTaskDefWithSchema",
        PutTaskDefWithSchemaRequest(name="mail", task_def=task, schema={"json": '{"release": 2}'}),
    )
    assert stored(call) == before


@pytest.mark.parametrize("number", ["", "-1", "1.5", "\u0663", "9" * 5000], ids=len)
def test_a_claimed_release_is_a_whole_number(call: Call, number: str) -> None:
    with pytest.raises(grpc.RpcError, match="A release is a whole number"):
        call("ClaimReleases", ClaimReleasesRequest(releases=[{"kind": "task", "name": "mail", "number": number}]))


def test_the_definitions_of_other_languages_need_a_transfer(company: Company, call: Call) -> None:
    """02/E-5403."""
    call("PutTaskDef", PutTaskDefRequest(name="mail", return_type={}))
    call("PutWfSpec", Workflow("price", lambda thread: None).compile())
    release = company.release(shop=NAME + SHOP.replace("NUMBER", "1"))
    for definition in ("task mail", "workflow price"):
        assert f"`lh applications transfer {definition} --to shop`" in release.refusal("--force")
        company.lh(f"applications transfer {definition} --to shop")
    release.deploy()


@pytest.mark.slow
def test_a_task_is_adopted_from_a_worker_that_has_started_first(company: Company, call: Call) -> None:
    """02/E-5403."""
    release = company.release(
        shop=NAME + SHOP.replace("return NUMBER", "await mail()\n    return 1").replace("NUMBER", "1")
    )
    release.work()
    eventually(lambda: find(call, "GetTaskWorkerGroup", TaskDefId(name="mail")), "the worker has registered")
    assert "has adopted the task mail" in release.deploy()


CLAIMS = """
from datetime import timedelta

@workflow(retention="parent")
async def assess() -> None: ...

@workflow(OPTIONS)
async def claim(is_valid: bool) -> None:
    await assess()
    await receive("decided", bool)
    assert is_valid
"""


def test_runs_are_kept_for_the_retention_of_the_latest_version(
    company: Company, client: Client, call: Call, lh_server: Server
) -> None:
    """03/E-5430: ended, open and failed runs, and the children that inherit their period."""

    def set_options(options: str) -> None:
        company.release(claims=CLAIMS.replace("OPTIONS", options)).deploy()

    def left_after(days: int) -> tuple[list[str], int]:
        lh_server.skip(days=days)
        claims, children = (
            call("SearchWfRun", SearchWfRunRequest(wf_spec_name=it)).results for it in ("claim", "assess")
        )
        return sorted(id.id for id in claims), len(children)

    worker = company.release(claims=CLAIMS.replace("OPTIONS", "retention=timedelta(days=3)")).roll_out()
    for key in ("ended", "failed", "open"):
        run = client.start("claim", key=key, inputs={"is_valid": key != "failed"})
        if key == "open":
            set_options("")
        run.send_event("decided", True)
        run.wait(DEADLINE_SECONDS)
    worker.stop()
    assert left_after(10)[1] == 3
    set_options("retention=timedelta(days=365), failed_retention=timedelta(days=3650)")
    kept, children = left_after(354)
    assert (len(kept), children) == (3, 3)
    assert left_after(2)[0] == ["failed"]
    set_options("retention=timedelta(days=1)")
    assert left_after(32)[0] == ["failed"], "it waits for an operator (03/E-7530)"
    client.run("failed").cancel(force=True)
    assert left_after(32) == ([], 0)
