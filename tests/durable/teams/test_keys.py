"""The key of an application keeps other programs away, and commands say when a key or a deployment is missing."""

import json
import queue

import grpc
import pytest

from littlehorse.client import Client
from littlehorse.model import LittleHorseStub, PollTaskRequest
from littlehorse.testing import Server
from tests.durable.teams.company import Company
from tests.server.notifications.receiver import receiver
from tests.support.driver import DEADLINE_SECONDS, eventually

OLD, NEW = "old" * 12, "new" * 12
PAYMENTS = """
application("payments")

@task
async def charge() -> str:
    return "bank"

@workflow
async def pay() -> str:
    words = "first release".title().split()
    await receive("go", bool)
    return words[0].swapcase() + await charge()
"""


def strays(company: Company) -> list[str]:
    return json.loads(company.lh("applications get payments -o json"))["strayWorkers"]


def test_a_stray_worker_is_reported_and_then_excluded(company: Company, client: Client, lh_server: Server) -> None:
    """08/E-5410, E-5411, E-5412: on this server, everybody is an admin."""
    production, laptop = (company.release(payments=PAYMENTS.replace("bank", it)) for it in ("bank", "mock"))
    production.deploy()
    assert "First deploy it with LHC_CODE_KEY" in company.lh("applications close payments", 1)
    assert "There is no application" in company.lh("applications close payment", 1)
    production.roll_out(LHC_CODE_KEY=OLD)
    stray = laptop.work(LHW_TASK_WORKER_ID="laptop")
    assert eventually(lambda: strays(company), "the worker is reported") == ["laptop"]
    with receiver() as (url, messages):
        company.lh(f"notifications put chat {url}")
        eventually(lambda: messages, "the channel works")
        lh_server.skip(seconds=60)
        (problem,) = eventually(lambda: [it for message in messages for it in message["problems"]], "it is notified")
        company.lh("notifications delete chat")
    assert problem["title"] == "A worker serves payments without its key"
    assert problem["url"] == "", "this server has no dashboard"

    assert "get no more tasks: laptop" in company.lh("applications close payments")
    eventually(lambda: "The application payments is closed" in stray.text, "the worker says why it has no tasks")
    jobs = [client.run_task("charge") for _ in range(24)]
    assert {job.result(timeout=DEADLINE_SECONDS) for job in jobs} == {"bank"}
    assert "payments is closed" in laptop.refusal("--check")
    assert "payments is closed" in laptop.refusal("--force", LHC_CODE_KEY=NEW)
    company.lh("applications open payments")
    laptop.deploy()


@pytest.mark.parametrize("task", ["charge", "pay-python-step", "python-step/pay", "python-step"])
def test_closing_ends_the_polls_of_the_contract(company: Company, task: str) -> None:
    """08/E-5411, 04/TW-83: both a stream that is open, and a new one."""
    company.release(payments=PAYMENTS).deploy(LHC_CODE_KEY=OLD)
    with grpc.insecure_channel(company.address) as channel:
        for _ in range(2):
            polls: queue.Queue[PollTaskRequest | None] = queue.Queue()
            polls.put(PollTaskRequest(task_def_id={"name": task}))
            stream = LittleHorseStub(channel).PollTask(iter(polls.get, None), timeout=DEADLINE_SECONDS)
            company.lh("applications close payments")
            with pytest.raises(grpc.RpcError, match="payments is closed"):
                next(stream)
            polls.put(None)


@pytest.mark.slow
def test_a_key_is_replaced_as_the_manual_says(company: Company, client: Client, lh_server: Server) -> None:
    """08/E-5410, 03/E-5461: the application is closed, and a run of the first version stays open throughout."""
    first, second, third = (
        company.release(payments=PAYMENTS.replace("first", it)) for it in ("first", "second", "third")
    )
    worker = first.roll_out(LHC_CODE_KEY=OLD)
    assert "because this deployment has no LHC_CODE_KEY" in second.refusal("--check")
    company.lh("applications close payments")
    run = client.start("pay")
    lh_server.skip(seconds=1)
    both = f"{NEW},{OLD}"
    assert "give them the new key first" in second.refusal("--check", LHC_CODE_KEY=both)

    worker.stop()
    worker = first.work(LHC_CODE_KEY=both)
    second.deploy("--check", LHC_CODE_KEY=both)
    second.deploy(LHC_CODE_KEY=both)
    company.lh("workflows sign --yes", LHC_CODE_KEY=NEW)
    worker.stop()
    second.work(LHC_CODE_KEY=NEW)
    assert "WARNING" not in third.deploy(LHC_CODE_KEY=NEW)

    run.send_event("go", True)
    assert run.result(timeout=DEADLINE_SECONDS) == "fIRSTbank"
    assert "payments is closed" in third.refusal(LHC_CODE_KEY=OLD)


def test_a_worker_says_that_it_runs_the_deployed_code(company: Company, client: Client) -> None:
    """03/E-5460."""
    current = company.release(payments=PAYMENTS).roll_out()
    current.stop()
    assert "differs" not in current.text
    edited = company.release(payments=PAYMENTS.replace("first", "edited")).work()
    run = client.start("pay")
    run.send_event("go", True)
    assert run.result(timeout=DEADLINE_SECONDS) == "fIRSTbank"
    assert "differs from the latest version 0.0. New runs execute the deployed code." in edited.text


def test_a_refused_worker_does_not_block_deployments(company: Company) -> None:
    """03/E-2451: a forgotten worker starts again with a key that has been replaced."""
    first = company.release(payments=PAYMENTS)
    first.roll_out(LHC_CODE_KEY=NEW)
    company.lh("applications close payments")
    stray = company.start(f"work {first.source}", first.folder, {"LHC_CODE_KEY": OLD})
    eventually(lambda: "closed: a worker of pay-python-step" in stray.text, "the worker is refused")
    company.release(payments=PAYMENTS.replace("first", "second")).deploy("--check", LHC_CODE_KEY=NEW)


@pytest.mark.parametrize("key", ["", OLD], ids=["no key", "another key"])
def test_a_stray_worker_does_not_block_deployments(
    company: Company, client: Client, lh_server: Server, key: str
) -> None:
    """03/E-5463: the application is open, so the stray worker even begins a run."""
    company.reuses_processes = True
    first, second = (company.release(payments=PAYMENTS.replace("first", it)) for it in ("first", "second"))
    first.roll_out(LHC_CODE_KEY=NEW).stop()
    stray = first.work(LHC_CODE_KEY=key)
    run = client.start("pay")
    lh_server.skip(seconds=1)
    stray.stop()
    assert "has no LHC_CODE_KEY" in second.refusal("--check")
    second.deploy("--check", LHC_CODE_KEY=NEW)
    assert "accept them with `lh workflows sign`" in second.deploy(LHC_CODE_KEY=NEW)
    company.lh("workflows sign --yes", LHC_CODE_KEY=NEW)
    second.work(LHC_CODE_KEY=NEW)
    run.send_event("go", True)
    assert run.result(timeout=DEADLINE_SECONDS) == "fIRSTbank"


@pytest.mark.parametrize("signs_first", [True, False])
def test_workers_with_the_successor_of_a_lost_key_count(company: Company, client: Client, signs_first: bool) -> None:
    """03/E-5463: they start before any deployment has their key."""
    company.reuses_processes = True
    first, second = (company.release(payments=PAYMENTS.replace("first", it)) for it in ("first", "second"))
    first.roll_out(LHC_CODE_KEY=OLD).stop()
    client.start("pay")
    if not signs_first:
        first.work(LHC_CODE_KEY=NEW).stop()
        assert "it is not signed with their LHC_CODE_KEY" in second.refusal(LHC_CODE_KEY=NEW)
    company.lh("workflows sign --yes", LHC_CODE_KEY=NEW)
    if signs_first:
        first.work(LHC_CODE_KEY=NEW).stop()
    second.deploy("--check", LHC_CODE_KEY=NEW)
    assert "WARNING" not in second.deploy(LHC_CODE_KEY=NEW)
