"""Lists, deployments, workers and events make no call that they can do without."""

import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._cli.commands.work.reload import Reloader
from littlehorse._cli.main import main
from littlehorse._web.api import connection
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, receive, task, workflow
from littlehorse.durable.deploying.job_options import store_unless_deployed
from littlehorse.testing import Server, until
from tests.support.patches import patch_in_this_thread
from tests.web.api.conftest import ok, serving

YEARLY = "0 0 1 1 *"
PROGRAM = """
from littlehorse.durable import workflow

@workflow
async def report(text: str) -> None:
    return
"""


@workflow
async def report(text: str) -> None:
    return


@workflow
async def delivery() -> int:
    address = await receive("address", dict[str, str])
    return len(address) + await receive("weight", int)


@task
async def archive(text: str) -> None:
    return


@workflow
async def archiving() -> None:
    await archive("")


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with Client() as connected:
        yield connected


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """Counts the blocking calls of this thread through gRPC, by RPC."""
    counts: Counter[str] = Counter()
    method = vars(grpc)["_channel"]._UnaryUnaryMultiCallable
    blocking = method._blocking

    def counted(self: Any, *arguments: Any) -> Any:
        counts[self._method.decode().rpartition("/")[2]] += 1
        return blocking(self, *arguments)

    patch_in_this_thread(monkeypatch, method, "_blocking", counted)
    return counts


@pytest.fixture
def deploy_report(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[], int]]:
    """Runs `lh deploy`, and returns its exit code."""
    program = tmp_path / "scheduled_report.py"
    program.write_text(PROGRAM)
    monkeypatch.setattr(sys, "path", list(sys.path))
    yield lambda: main(["deploy", str(program)])
    sys.modules.pop(program.stem, None)


def schedule_reports(client: Client, count: int, text: str = "") -> list[str]:
    return [client.schedule("report", YEARLY, key=f"s{it}", inputs={"text": text}).id for it in range(count)]


def test_schedules_are_listed_in_two_calls(client: Client, calls: Counter[str]) -> None:
    deploy(report)
    ids = schedule_reports(client, 5)
    calls.clear()
    assert [(it.id, it.workflow, it.cron) for it in client.schedules(report)] == [(id, "report", YEARLY) for id in ids]
    assert calls == {"SearchScheduledWfRun": 1, "ListSchedules": 1}


def test_a_deployment_makes_no_call_for_each_schedule(
    client: Client, calls: Counter[str], deploy_report: Callable[[], int]
) -> None:
    assert deploy_report() == 0
    totals = []
    for count in (1, 5):
        schedule_reports(client, count)
        calls.clear()
        assert deploy_report() == 0
        totals.append(calls.copy())
    assert totals[0] == totals[1]
    assert totals[0]["ListSchedules"]


def test_schedules_may_exceed_one_message(client: Client, deploy_report: Callable[[], int]) -> None:
    assert deploy_report() == 0
    ids = schedule_reports(client, 5, "x" * 900_000)
    assert [it.id for it in client.schedules("report")] == ids
    assert deploy_report() == 0


def test_a_worker_checks_a_deployed_task_in_two_calls(lh_server: Server, calls: Counter[str]) -> None:
    deploy(archiving)
    calls.clear()
    with LHConfig() as config:
        store_unless_deployed(archive, config)
    assert calls == {"GetTaskDefSchema": 1, "GetLatestWfSpec": 1}


def test_a_reload_begins_at_the_first_check_after_an_edit(tmp_path: Path) -> None:
    program = tmp_path / "edited.py"
    program.touch()
    reloader = Reloader(str(program))
    program.write_text(PROGRAM)
    assert reloader.changed_file() == program.resolve()


def test_a_list_of_ids_reads_no_run(client: Client, calls: Counter[str], capsys: pytest.CaptureFixture[str]) -> None:
    deploy(delivery)
    for key in "abc":
        client.workflow(delivery, key=key)()
    calls.clear()
    assert main(["runs", "list", "--ids", "--limit=2"]) == 0
    printed = capsys.readouterr()
    assert (printed.out, calls) == ("c\nb\n", {"SearchWfRun": 1})
    for options in (["--ids"], []):
        assert main(["runs", "list", *options, printed.err.split()[-1]]) == 0
        assert capsys.readouterr().out.splitlines()[-1].split()[0] == "a"
    assert main(["runs", "list", "--ids", "--oldest-first"]) == 0
    assert capsys.readouterr().out == "a\nb\nc\n"
    assert main(["runs", "list", "--ids", "--before=?"]) == 1
    assert "--before is not a position" in capsys.readouterr().err


def test_a_table_of_runs_does_not_load_the_client(client: Client) -> None:
    deploy(report)
    client.start(report, "")
    code = "import sys; from littlehorse._cli.main import main; main(['runs', 'list']); print(*sys.modules)"
    words = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert "report" in words
    assert "littlehorse.client" not in words


def test_an_event_over_http_reads_its_run_only_for_its_type(
    lh_server: Server, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The weight comes before its step, and the address at its step."""
    names, find = [], connection._Rpcs.__getattr__

    def recorded(self: Any, name: str) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            names.append(name)
            return find(self, name)(*arguments, **options)

        return call

    def send(event: str, content: object) -> tuple[bool, bool | None, list[str]]:
        names.clear()
        sent = ok(api.post(f"/runs/{run.id}/events/{event}", json={"content": content}), 201)
        return sent["is_taken"], sent["is_lost"], [it for it in names if it in ("GetWfRun", "PutExternalEvent")]

    monkeypatch.setattr(connection._Rpcs, "__getattr__", recorded)
    with lh_server.workers(delivery), serving(lh_server.address) as api:
        run = client.start(delivery)
        until(lambda: run.waits_for("address"))
        assert send("weight", 7) == (False, False, ["GetWfRun", "PutExternalEvent"])
        assert send("address", {"city": "Oslo"}) == (True, None, ["PutExternalEvent"])
        assert run.result(timeout=60) == 8
