"""The code says which schedules, limits and options are in force."""

import pytest

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.reads import Call
from littlehorse.client import Client
from littlehorse.client.starts import job_registry
from littlehorse.durable import Limit, task
from littlehorse.model import ListTaskRunsRequest, WfRunId
from tests.durable.teams.company import Company
from tests.support.driver import DEADLINE_SECONDS, eventually

BANK = 'limits=Limit("bank", running=2)'
NIGHTLY = 'schedules=Schedule("nightly", "0 2 1 1 *")'
NAME = 'application("payments")\n'


def tasks(decorator: str = "task", **options: str) -> str:
    return "".join(f"@{decorator}({text})\nasync def {name}() -> None: ...\n" for name, text in options.items())


def limits(call: Call) -> dict[str, object]:
    return {it.name: Limit.from_message(it).task for it in call("ListLimits", admin.ListLimitsRequest()).limits}


def schedules(call: Call) -> set[str]:
    return {row.schedule.id.id for row in call("ListSchedules", admin.ListSchedulesRequest(exact=True)).schedules}


@pytest.mark.parametrize("name", [NAME, ""], ids=["named", "unnamed"])
def test_what_is_no_longer_declared_ends(company: Company, call: Call, name: str) -> None:
    """02/E-4206: unless an operator or a caller has created it, or the release is an older one."""
    variable = 'RATE = Limit("rate", task=charge, starts="5/1s")'
    first = name + tasks(charge=f"{BANK}, {NIGHTLY}", refund=BANK) + variable
    company.release(app=first).deploy(LHC_WORKFLOW_RELEASE="2")
    company.release(app=tasks("external_task", charge=NIGHTLY.replace("nightly", "of-caller"))).deploy()
    company.lh("limits put by-hand --task charge --shared-with refund --running 9")
    company.lh("schedules create task-charge '0 3 1 1 *' --id by-hand")
    second = company.release(app=name + tasks(charge="", refund=BANK))
    assert "has ended" not in second.deploy(LHC_WORKFLOW_RELEASE="1")
    assert "The schedule nightly would end" in second.deploy("--check")
    assert len(schedules(call)) == len(limits(call)) == 3
    assert "The schedule nightly has ended" in second.deploy()
    assert schedules(call) == {"by-hand", "of-caller"}
    assert limits(call) == {"by-hand": ("charge", "refund"), "bank": "refund"}
    company.release(app=name + tasks(charge="", refund="")).deploy()
    assert list(limits(call)) == ["by-hand"]
    company.release(app='application("other")\n' + tasks(other=f"{BANK}, {NIGHTLY}")).deploy()


def test_a_program_without_a_name_takes_nothing_from_another(company: Company, call: Call) -> None:
    """02/E-4206."""
    company.release(app=tasks(settle=f"{BANK}, {NIGHTLY}")).deploy()
    refusal = company.release(app=tasks(manifest=f"{BANK}, {NIGHTLY}")).refusal()
    assert "schedule nightly: it would be taken from task-settle" in refusal
    assert "limit bank: it would be taken from the task settle" in refusal
    assert limits(call) == {"bank": "settle"}


def test_tasks_share_a_pool_across_the_files_of_an_application(company: Company, client: Client, call: Call) -> None:
    """04/E-4211."""
    company.release(charges=NAME + tasks(charge=BANK)).deploy()
    company.release(refunds=NAME + tasks(refund=BANK)).deploy()
    jobs = [client.run_task(name) for name in ("charge", "refund") * 3]

    def use() -> list[tuple[int, int]]:
        return [(it.running, it.waiting) for it in call("ListLimitUse", admin.ListLimitUseRequest()).uses]

    eventually(lambda: use() == [(2, 4)], "two of all six jobs are admitted")
    company.release(both=NAME + tasks(charge=BANK, refund=BANK)).work()
    for job in jobs:
        job.result(timeout=DEADLINE_SECONDS)
    company.release(charges=NAME + tasks(charge="")).deploy()
    assert limits(call) == {"bank": "refund"}


def test_a_shared_limit_counts_the_open_runs_of_all_its_workflows(company: Company, client: Client, call: Call) -> None:
    """04/E-4211."""
    for options in ("", BANK):
        company.release(app=tasks("workflow", a=options, b=options).replace("...", 'await receive("go")')).deploy()
        client.start("a")
        client.start("b")

    def counts() -> list[tuple[int, int]]:
        return [(use.running, use.waiting) for use in call("ListLimitUse", admin.ListLimitUseRequest()).uses]

    eventually(lambda: counts() == [(2, 2)], "the requests for permits have reached the shard of the limit")


def test_workers_without_a_deployment_share_a_limit(company: Company, call: Call) -> None:
    """04/E-4211."""
    company.release(app=tasks(charge=BANK, refund=BANK, settle=BANK)).work()
    assert limits(call) == {"bank": ("charge", "refund", "settle")}


def test_one_name_cannot_stand_for_two_limits(company: Company) -> None:
    """04/E-4211."""
    assert "different rules" in company.release(app=tasks(a=BANK, b=BANK.replace("2", "3"))).refusal()
    assert "cannot share a limit" in company.release(app=tasks(a=BANK) + tasks("workflow", b=BANK)).refusal()


def test_a_deployment_says_that_it_undoes_the_change_of_an_operator(company: Company) -> None:
    """02/E-4201, E-4206."""
    release = company.release(app=NAME + tasks(charge=BANK, refund=BANK))
    release.deploy()
    assert "--task charge --shared-with refund" in company.lh("limits put bank --task charge --running 1", 1)
    company.lh("limits put bank --task charge --shared-with refund --starts 5/1m")
    assert "bank would change from starts=5/1m to running=2" in release.deploy("--check")
    assert "bank has changed from starts=5/1m to running=2" in release.deploy()
    assert "changed" not in release.deploy()


def test_an_older_release_lists_nothing_that_it_has_not_stored(company: Company, call: Call) -> None:
    """02/E-4206."""
    company.release(app=NAME + tasks(charge="")).deploy(LHC_WORKFLOW_RELEASE="2")
    release = company.release(app=NAME + tasks(charge=f"{BANK}, {NIGHTLY}"))
    output = release.deploy(LHC_WORKFLOW_RELEASE="1")
    assert "release 2 stays in force, because release 1 is older" in output
    assert "nightly" not in output
    assert "bank" not in output
    assert (schedules(call), limits(call)) == (set(), {})
    output = release.deploy(LHC_WORKFLOW_RELEASE="3")
    assert "nightly" in output
    assert "bank" in output
    assert (schedules(call), limits(call)) == ({"nightly"}, {"bank": "charge"})


def parent(name: str, options: str, awaited: str) -> str:
    return tasks("workflow", **{name: options}).replace("...", f"await {awaited}()")


def test_a_workflow_shares_no_permits_with_a_child_that_it_awaits(company: Company) -> None:
    """04/E-4264."""
    child = NAME + tasks("workflow", child=BANK)
    post = BANK.replace("bank", "post")
    crossed = parent("a", BANK, "b") + tasks("workflow", b=post) + parent("c", post, "child")
    for source, waits in (
        (parent("a", BANK, "child"), "a awaits child:"),
        (parent("a", BANK, "b") + parent("b", "", "child"), "a awaits b, and b awaits child:"),
        (crossed, "a awaits b, and c awaits child:"),
    ):
        assert f"bank can deadlock, because {waits}" in company.release(app=child + source).refusal("--force")
    company.release(app=(child + parent("a", BANK, "child")).replace("running=2", 'starts="2/1s"')).deploy()
    company.release(app=child + parent("a", BANK, "child.start")).deploy()
    other_file = NAME + tasks("external_workflow", child="") + parent("b", BANK, "child")
    assert "b awaits child" in company.release(other=other_file).refusal()


def test_a_running_client_uses_the_deployed_options(
    company: Company, client: Client, call: Call, monkeypatch: pytest.MonkeyPatch
) -> None:
    """09/E-4233: also if it has the function of an earlier release."""

    @task(retries=2, timeout=30, retention=100)
    async def pay() -> None: ...

    def options_of(job: object) -> tuple[int, int, int]:
        id = WfRunId(id=client.run_task(job).id)
        (scheduled,) = call("ListTaskRuns", ListTaskRunsRequest(wf_run_id=id)).results
        retention = call("GetWfSpec", call("GetWfRun", id).wf_spec_id).retention_policy
        return scheduled.total_attempts - 1, scheduled.timeout_seconds, retention.seconds_after_wf_termination

    company.release(app=tasks(pay="retries=2, timeout=30, retention=100")).deploy()
    assert options_of("pay") == options_of(pay) == (2, 30, 100)
    assert options_of(pay.with_options(timeout=5)) == (2, 5, 100)
    company.release(app=tasks(pay="timeout=45, retention=200")).deploy()
    assert options_of("pay") == options_of(pay) == (0, 45, 200)
    monkeypatch.setattr(job_registry, "PINNED_SECONDS", 0)
    assert options_of(pay.with_options(timeout=5)) == (0, 5, 200)
