"""A version of 0.4.0 reads times and unknown fields as before, until the same code is deployed again (03/E-6450)."""

import json
import math
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType

import grpc
import httpx
import pytest
from google.protobuf.json_format import MessageToDict

from littlehorse._cli.main import main
from littlehorse._text.run_ids import run_id_of
from littlehorse._web.dashboard import writes
from littlehorse._web.dashboard.server_client import ServerClient, ServerTarget
from littlehorse.client import Client, InvalidRequest, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.model import RunWfRequest, VariableValue
from littlehorse.testing import Server
from tests.durable.values.modules import SECONDS, module_of
from tests.support.driver import eventually
from tests.support.earlier_rules import deploying_as_0_4_0
from tests.web.api.conftest import ok, problem, serving
from tests.web.api.test_webhooks import STANDARD_SECRET, standard
from tests.web.dashboard.forms.conftest import open_task

PROGRAM = """
from typing import Annotated
from pydantic import AwareDatetime, Field
from littlehorse.durable import ask, receive, send_event

@dataclass
class Visit:
    at: datetime
    zoned: AwareDatetime

@dataclass
class Payment:
    amount: float = 0.0
    fee: Decimal = Decimal(0)

@task
async def book(amount: float) -> str:
    return repr(amount)

@task
async def charge(payment: Payment) -> str:
    return str(payment.fee)

@workflow
async def pay(
    amount: float = 0.0,
    payment: Payment | None = None,
    bounded: Annotated[float, Field(le=1000)] = 0.0,
    finite: Annotated[float, Field(allow_inf_nan=False)] = 0.0,
    exact: Annotated[Decimal, Field(allow_inf_nan=False)] = Decimal(0),
) -> str:
    return f"{amount} {payment}"

@workflow
async def collect() -> str:
    return f"{await receive('paid', Payment)}"

@workflow
async def settle(number: str) -> str:
    return f"{await receive('settled', Payment | int, key=number)}"

class Other:
    @dataclass
    class Payment:
        amount: float
        remark: str = ""

@workflow
async def notify(run: str) -> str:
    await send_event("paid", Other.Payment(5.0, "thanks"), run_id=run)
    return "sent"

@workflow
async def meet(at: datetime) -> list[str]:
    sent = await receive("at", datetime)
    visit = await ask(Visit, group="office")
    return [time.isoformat() for time in (at, sent, visit.at, visit.zoned)]
"""

WEBHOOKS = """
[shop]
provider = "standard"
secret_file = "secret"
rules = [
  { when = { "/type" = "settled" }, event = "settled", key = "/number", content = "/payment" },
  { start = "pay", inputs = { amount = "/amount", payment = "/payment" } },
]
"""

NAIVE = "2027-03-04T09:30:00"
IN_BERLIN = f"{NAIVE}+01:00"


def program(folder: Path) -> ModuleType:
    return module_of(PROGRAM, folder)


def definitions(module: ModuleType) -> list[object]:
    return [module.book, module.charge, module.pay, module.collect, module.settle, module.notify, module.meet]


@contextmanager
def upgraded(server: Server, folder: Path, *, is_redeployed: bool) -> Iterator[Client]:
    """Deploys the program as 0.4.0 did, perhaps deploys it again, and serves it."""
    served = definitions(program(folder))
    with deploying_as_0_4_0():
        workers = server.workers(*served)
    if is_redeployed:
        deploy(*served)
    with workers, Client() as client:
        yield client


@pytest.fixture
def api(lh_server: Server) -> Iterator[httpx.Client]:
    with serving(lh_server.address) as api:
        yield api


def times_from_dashboard(server: Server, client: Client, typed: str) -> object:
    """Types a time into a start, an event and a form, on a page in Berlin."""
    with closing(ServerClient(ServerTarget(server.address))) as pages:

        def submit(rpc: str, request: dict[str, object], *fields: str) -> None:
            form = {"request": request, "texts": dict.fromkeys(fields, typed), "zone": "Europe/Berlin"}
            writes.submit(pages, rpc, json.dumps(form).encode(), "ada")

        run_id = f"typed-{len(typed)}"
        submit("RunWf", {"wfSpecName": "meet", "id": run_id}, "at")
        run = client.run_by_id(run_id)
        eventually(lambda: run.waits_for("at"), "the wait")
        id = MessageToDict(run_id_of(run_id))
        submit("PutExternalEvent", {"wfRunId": id, "externalEventDefId": {"name": "at"}}, "content")
        task_id = {"wfRunId": id, "userTaskGuid": open_task(run).id.partition("/")[2]}
        submit("CompleteUserTaskRun", {"userTaskRunId": task_id, "userId": "ada"}, "at", "zoned")
    return run.result(timeout=SECONDS)


def test_an_earlier_version_still_gets_a_zone(
    lh_server: Server, api: httpx.Client, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-1358, E-5301."""
    with upgraded(lh_server, tmp_path, is_redeployed=False) as client:
        assert times_from_dashboard(lh_server, client, "2027-03-04 09:30") == [IN_BERLIN] * 4
        waiting = ok(api.post("/workflows/meet/runs", json={"at": NAIVE}), 201)["run"]
        assert "zone" in problem(api.post(f"/runs/{waiting}/events/at", json={"content": NAIVE}), 422)
    assert "without a zone" not in caplog.text


def test_redeployed_code_gets_a_time_as_it_is_typed(
    lh_server: Server, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-5301."""
    with upgraded(lh_server, tmp_path, is_redeployed=True) as client:
        assert times_from_dashboard(lh_server, client, "2027-03-04 09:30") == [*[NAIVE] * 3, IN_BERLIN]
        assert times_from_dashboard(lh_server, client, f"{NAIVE}+05:45") == [f"{NAIVE}+05:45"] * 4
    assert "In meet, a time without a zone in Visit.at, at now arrives without one" in caplog.text


NOT_FINITE = ("NaN", "nan", "Infinity", "-Infinity", "inf", "1e999")


@pytest.mark.parametrize("is_redeployed", [False, True])
def test_no_entrance_takes_a_text_for_a_number_that_is_not_finite(
    lh_server: Server, api: httpx.Client, tmp_path: Path, is_redeployed: bool
) -> None:
    """03/E-6309: HTTP, a Python program, a published client, `lh` and a webhook."""
    with (
        upgraded(lh_server, tmp_path, is_redeployed=is_redeployed) as client,
        serving(lh_server.address, webhooks_in(tmp_path)) as hooks,
        LHConfig() as config,
    ):
        waiting = client.start("collect")
        client.run_task("book", 1.0).result(timeout=SECONDS)
        for text in NOT_FINITE:
            for inputs in ({"amount": text}, {"payment": {"amount": text}}):
                assert "number" in problem(api.post("/workflows/pay/runs", json=inputs), 422)
                assert "number" in problem(hooks.post(**standard("refused", inputs)), 422)
                with pytest.raises(InvalidRequest, match="must be a number"):
                    client.start("pay", inputs=inputs)
            event = {"content": {"amount": text}}
            assert "number" in problem(api.post(f"/runs/{waiting.id}/events/paid", json=event), 422)
            assert "number" in problem(api.post("/workflows/task-book/runs", json={"amount": text}), 422)
            payment = VariableValue(json_obj=json.dumps({"amount": text}))
            with pytest.raises(grpc.RpcError, match="must be a number"):
                config.stub().RunWf(RunWfRequest(wf_spec_name="pay", variables={"payment": payment}))
            for variable in (f"amount={text}", f"payment={payment.json_obj}"):
                assert main(["runs", "start", "pay", "--var", variable]) != 0
        for decimal in ({"payment": {"fee": text}} for text in NOT_FINITE[:-1]):
            assert "number" in problem(api.post("/workflows/pay/runs", json=decimal), 422)
            assert "number" in problem(hooks.post(**standard("refused", decimal)), 422)
            assert main(["runs", "start", "pay", "--var", f"payment={json.dumps(decimal['payment'])}"]) != 0
        assert ok(hooks.post(**standard("accepted", {"amount": 1.5})))["outcome"] == "started"


def test_a_python_program_may_pass_nan_unless_the_annotation_excludes_it(lh_server: Server, tmp_path: Path) -> None:
    """03/E-6309."""
    with upgraded(lh_server, tmp_path, is_redeployed=True) as client:
        assert client.start("pay", inputs={"amount": math.nan}).result(timeout=SECONDS) == "nan None"
        for name in ("bounded", "finite"):
            for number in (math.nan, math.inf):
                with pytest.raises(InvalidRequest, match=f"{name}: it must be a finite number"):
                    client.start("pay", inputs={name: number})


def test_a_webhook_may_add_any_field_to_an_event_without_a_shared_type(lh_server: Server, tmp_path: Path) -> None:
    """03/E-6304."""
    with (
        upgraded(lh_server, tmp_path, is_redeployed=False) as client,
        serving(lh_server.address, webhooks_in(tmp_path)) as hooks,
    ):
        payload = {"type": "settled", "number": "7", "payment": {"amount": 5.0, "fees": 1}}
        assert ok(hooks.post(**standard("settled", payload)))["outcome"] == "sent"
        assert client.start("settle", inputs={"number": "7"}).result(timeout=SECONDS).startswith("Payment(amount=5.0")


def webhooks_in(folder: Path) -> Path:
    """Returns the definition of a webhook for `pay` and `settle`."""
    (folder / "secret").write_text(STANDARD_SECRET)
    file = folder / "webhooks.toml"
    file.write_text(WEBHOOKS)
    return file


def test_an_earlier_version_still_sends_a_field_that_its_receiver_lacks(
    lh_server: Server, api: httpx.Client, tmp_path: Path
) -> None:
    """03/E-6305, E-6315."""
    with upgraded(lh_server, tmp_path, is_redeployed=False) as client:
        waiting = client.start("collect")
        client.start("notify", inputs={"run": waiting.id}).result(timeout=SECONDS)
        assert waiting.result(timeout=SECONDS).startswith("Payment(amount=5.0")
        (entry,) = ok(api.get(f"/runs/{waiting.id}/log"))["entries"]
        assert "has the field 'content.remark'" in entry["text"]


def test_redeployed_code_cannot_send_a_field_that_its_receiver_lacks(lh_server: Server, tmp_path: Path) -> None:
    """03/E-6305."""
    with upgraded(lh_server, tmp_path, is_redeployed=True) as client:
        sender = client.start("notify", inputs={"run": client.start("collect").id})
        with pytest.raises(RunFailed, match="has the field remark"):
            sender.result(timeout=SECONDS)


@dataclass
class Payment:
    """The class of a sender, with a field that the receiver's class of the same name lacks."""

    amount: float
    remark: str = ""


NEAR_MISS = {"amount": 5.0, "fees": 1}


def test_an_earlier_version_reports_unknown_fields_instead_of_refusing_them(
    lh_server: Server, api: httpx.Client, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-6316."""
    with upgraded(lh_server, tmp_path, is_redeployed=False) as client:
        for payment in (NEAR_MISS, Payment(5.0, "thanks")):
            assert "amount=5.0" in client.start("pay", inputs={"payment": payment}).result(timeout=SECONDS)
        assert client.run_task("charge", NEAR_MISS).result(timeout=SECONDS) == "0"
        waiting = client.start("collect")
        sent = ok(api.post(f"/runs/{waiting.id}/events/paid", json={"content": NEAR_MISS}), 201)
        assert sent["unknown_fields"] == ["content.fees"]
        assert "amount=5.0" in waiting.result(timeout=SECONDS)
    for workflow, field in (("pay", "fees"), ("pay", "remark"), ("task-charge", "fees")):
        assert f"The workflow {workflow} has no field 'payment.{field}'" in caplog.text
    assert "is now refused" not in caplog.text


def test_redeployed_code_refuses_a_typo_and_a_lost_value(
    lh_server: Server, api: httpx.Client, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-6316."""
    with upgraded(lh_server, tmp_path, is_redeployed=True) as client:
        with pytest.raises(InvalidRequest, match="looks like a typo"):
            client.start("pay", inputs={"payment": NEAR_MISS})
        with pytest.raises(InvalidRequest, match="has the field remark"):
            client.start("pay", inputs={"payment": Payment(5.0, "thanks")})
        refusal = api.post(f"/runs/{client.start('collect').id}/events/paid", json={"content": NEAR_MISS})
        assert "looks like a typo" in problem(refusal, 422)
    assert "In collect, an unknown field is now refused" in caplog.text
    assert "In meet, an unknown field" not in caplog.text


def test_a_task_refuses_a_typo_once_it_is_deployed_again(lh_server: Server, tmp_path: Path) -> None:
    """03/E-6316."""
    with (
        upgraded(lh_server, tmp_path, is_redeployed=True) as client,
        pytest.raises(InvalidRequest, match="looks like a typo"),
    ):
        client.run_task("charge", NEAR_MISS)
