"""An omitted field keeps its value, also in masked forms and for staff with the right `inbox`."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from littlehorse import create_workflow_spec
from littlehorse.client import Client, NotAllowed
from littlehorse.config import LHConfig
from littlehorse.durable import ask, deploy, workflow
from littlehorse.model import PutUserTaskDefRequest
from littlehorse.testing import Server
from littlehorse.workflow import Workflow
from tests.cli.conftest import Result
from tests.durable.background_workers import served
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, ServerProcess
from tests.web.api.conftest import serving
from tests.web.dashboard.forms.conftest import open_task


@dataclass
class Refund:
    """A form of which a reviewer usually answers only the first field."""

    approved: bool
    cents: int
    account: str = ""


@workflow(masked=["account"])
async def refund(account: str) -> None:
    answer = await ask(Refund, group="office", prefill={"cents": 4900, "account": account})
    assert answer == Refund(True, 4900, account)


@workflow
async def review(group: str) -> int:
    return (await ask(Refund, group=group)).cents


@dataclass
class Remarks:
    """Texts, of which two are optional."""

    name: str
    note: str | None = "urgent"
    word: str | None = None


@workflow
async def remark() -> Remarks:
    return await ask(Remarks, group="office")


def test_null_empties_an_optional_text(lh_server: Server, lh: Callable[[str], Result]) -> None:
    """06/E-5320."""
    with served(lh_server, remark) as client:
        run = client.start(remark)
        results = """--result name=null --result note=null --result 'word="null"'"""
        assert lh(f"user-tasks complete {open_task(run).id} --user ada {results}").exit_code == 0
        assert run.result(timeout=DEADLINE_SECONDS) == Remarks("null", None, "null")


def test_masked_and_required_fields_keep_their_prefill(lh_server: Server) -> None:
    """06/E-5320, 06/U-92: the request can be repeated, although its task no longer shows the other fields."""
    with served(lh_server, refund) as client, serving(lh_server.address) as api:
        by_client, by_http = client.start(refund, "DE89"), client.start(refund, "DE89")
        task = open_task(by_client)
        task.save("ada", {"approved": False})
        task.complete("ada", {"approved": True, "cents": None})
        path = f"/user-tasks/{open_task(by_http).id}/complete"
        sent = [api.post(path, json={"user": "ada", "answers": {"approved": value}}) for value in (True, True, False)]
        assert [response.status_code for response in sent] == [204, 204, 409]
        assert [run.wait(timeout=DEADLINE_SECONDS) for run in (by_client, by_http)] == ["COMPLETED"] * 2


def test_null_empties_a_field_of_the_builder(lh_server: Server, lh: Callable[[str], Result]) -> None:
    """06/E-5320."""
    fields = [{"name": name, "type": "INT", "display_name": name} for name in ("kept", "emptied")]
    with LHConfig() as config:
        config.stub().PutUserTaskDef(PutUserTaskDefRequest(name="count", fields=fields))
        create_workflow_spec(Workflow("stock", lambda thread: thread.assign_user_task("count", "ada")), config)
    with Client() as client, serving(lh_server.address) as api:
        tasks = [open_task(client.start("stock")) for _ in range(3)]
        for task in tasks:
            task.save("ada", {"kept": 1, "emptied": 2})
        tasks[0].complete("ada", {"emptied": None})
        lh(f"user-tasks complete {tasks[1].id} --user ada --result emptied=null")
        api.post(f"/user-tasks/{tasks[2].id}/complete", json={"user": "ada", "answers": {"emptied": None}})
        done = [client.user_task(task.id) for task in tasks]
        assert [(task.status, task.answers) for task in done] == [("DONE", {"kept": 1})] * 3


def test_staff_answer_their_own_tasks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lh: Callable[[str], Result], request: pytest.FixtureRequest
) -> None:
    """06/E-5321."""
    authority = Authority(tmp_path / "certificates")
    certificate, key = authority.issue("server", "server")
    flags = (
        "--tls-cert",
        str(certificate),
        "--tls-key",
        str(key),
        "--client-ca",
        str(authority.certificate),
        "--admin",
        "boss",
    )
    server = ServerProcess(tmp_path / "data", "--shards", "1", *flags)
    request.addfinalizer(server.kill)
    host, _, port = server.start().rpartition(":")

    def act_as(user: str) -> None:
        own, own_key = authority.issue(user, user)
        settings = {"API_HOST": host, "API_PORT": port, "API_PROTOCOL": "TLS", "CA_CERT": authority.certificate}
        for name, value in (settings | {"CLIENT_CERT": own, "CLIENT_KEY": own_key}).items():
            monkeypatch.setenv(f"LHC_{name}", str(value))

    act_as("boss")
    assert lh("principals put ann --acl inbox:office").exit_code == 0
    deploy(review)
    with Client() as client:
        first, second, foreign = (open_task(client.start(review, group)).id for group in ("office", "office", "hr"))

    act_as("ann")
    listed = lh("user-tasks list").out
    assert [id.partition("/")[0] in listed for id in (first, second, foreign)] == [True, True, False]
    for command in ("claim", "comment --text fine", "save --result cents=7", "complete --result approved=true"):
        assert "PERMISSION_DENIED" in lh(f"user-tasks {command} {foreign} --user ann").err
        assert "PERMISSION_DENIED" in lh(f"user-tasks {command} {first} --user bob").err
        assert lh(f"user-tasks {command} {first} --user ann").exit_code == 0
    assert lh(f"user-tasks get {first}").exit_code == 0

    def search(options: str) -> list[str]:
        found = lh(f"user-tasks search {options}")
        assert (found.exit_code, "only show the ids" in found.out + found.err) == (0, False), found.err
        return [id for id in (first, second, foreign) if id.partition("/")[0] in found.out]

    assert search("--group office") == search("--form refund") == [first, second]
    assert search("--user ann") == search("--status done") == [first]
    assert search("--group hr") == search("--group office --latest 2001-01-01T00:00:00Z") == []
    assert search("--group office --limit 1") == [second]
    page = lh("user-tasks search --group office --limit 1")
    bookmark = (page.out + page.err).partition("--bookmark ")[2].split()[0]
    assert search(f"--group office --limit 1 --bookmark {bookmark}") == [first]
    assert "PERMISSION_DENIED" in lh("user-tasks search --user bob").err
    with Client() as client:
        (task,) = client.user_tasks()
        for forbidden in (task.cancel, lambda: task.assign("ann", "hr"), lambda: client.user_task(foreign)):
            with pytest.raises(NotAllowed):
                forbidden()
        task.claim("ann")
        task.save("ann", {"cents": 7})
        task.complete("ann", {"approved": True})
        assert [done.answers for done in client.user_tasks(status="DONE")] == [{"approved": True, "cents": 7}] * 2
