"""Argument bindings, omitted arguments, missing annotations and encoded names, beside the other features of a run."""

import functools
import os
import pickle
from collections.abc import Callable
from typing import Annotated, Any

import httpx
import openai
import pytest
from pydantic import Field

from littlehorse._connection.admin.worker_fit_pb2 import WorkerFit
from littlehorse.client import Client, RunFailed
from littlehorse.durable import CompileError, Schedule, deploy, emit, external_task, receive, task, workflow
from littlehorse.durable.deploying.registration import DeploymentError
from littlehorse.testing import Server, World
from littlehorse.worker.compatibility import incompatible_tasks
from tests.durable.calls.company import lh
from tests.support.driver import eventually

REGION = os.getenv("NO_SUCH_VARIABLE", "north")
outages: list[Exception] = []


def watched(function: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(function)
    def wrapper(*args: object, **kwargs: object) -> str:
        return f"{args} {kwargs} {function(*args, **kwargs)}"

    return wrapper


@task(name="billing.tasks.delete_account", schedules=Schedule("leap", "0 0 29 2 *", inputs={"user": "u", "why": 1}))
@watched
def delete(user: str, dry_run: bool = False, region: str = REGION, **further: object) -> str:
    if outages:
        raise outages.pop()
    return region


@workflow(name="billing.close_account")
async def close(user: str, region: str = REGION) -> str:
    deleted = await delete(user, dry_run=True)
    await emit("app/user.deleted", user)
    await receive("app/user.confirmed")
    return f"{deleted} {region}"


@workflow(name="billing.close_account")
async def close_loudly(user: str, region: str = REGION) -> str:
    deleted = await delete(user, dry_run=True)
    await emit("app/user.deleted", user)
    await receive("app/user.confirmed")
    return f"{deleted} {region}!"


def forwarded(function: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(function)
    async def wrapper(*args: object, **kwargs: object) -> object:
        return await function(*args, **kwargs)

    return wrapper


@workflow
@forwarded
async def collect(item: str, items: list[str] = []) -> list[str]:  # noqa: B006
    items.append(item)
    await emit("collected", item)
    return items


@task(masked=["token", "return"])
def sign(text, **options):
    return f"{text} signed with {options['token']}"


@workflow
async def signing() -> int:
    return len(await sign("letter", token="hunter" + "2"))


def test_a_failed_call_is_corrected_rescued_and_migrated(lh_server: Server) -> None:
    """04/E-3300, 02/E-3330."""
    outages.append(ConnectionError())
    with Client() as client:
        with lh_server.workers(close):
            run = client.start("billing.close_account", inputs={"user": "ada"})
            assert run.wait() == "ERROR"
            run.set_variable("user", "eve")
            run.rescue()
            assert run.event("app/user.deleted") == "eve"
        with lh_server.workers(close_loudly):
            assert run.migrate()
            lh("events", "send", run.id, "app/user.confirmed")
            assert run.result() == "('eve',) {'dry_run': True} north north!"
        assert 'user="eve", dry_run=True)' in lh("runs", "describe", run.id)


def test_a_declared_schedule_passes_keywords(lh_server: Server) -> None:
    """04/E-3302."""
    deploy(delete)
    with lh_server.workers(delete), Client() as client:
        (schedule,) = client.schedules(delete)
        schedule.run_now(key="now")
        assert client.run("now").result() == "() {'user': 'u', 'why': 1} north"


def test_masks_cover_keywords_and_a_result_without_annotation(lh_server: Server) -> None:
    """02/E-3321."""
    with lh_server.workers(signing, sign), Client() as client:
        for run in (client.start(signing), client.run_task(sign, "letter", token="hunter2")):
            assert run.wait() == "COMPLETED"
            story = repr(run.story())
            assert "letter" in story
            assert "hunter2" not in story


def test_a_mask_that_cannot_be_applied_is_refused(lh_server: Server) -> None:
    """02/E-3321."""

    def issue(user: str) -> str:
        return user

    deploy(task(issue))
    with pytest.raises(DeploymentError, match="cannot mask return, because its TaskDef does not"):
        deploy(external_task(masked="return")(issue))


@external_task(name="verify", masked="pin", reveals=True)
async def verify_far(pin: str) -> int:
    raise NotImplementedError


@workflow(masked="pin")
async def verifying(pin: str) -> int:
    return await verify_far(pin)


@workflow
async def revealing(pin: str) -> int:
    return await verify_far(pin)


def test_a_workflow_must_mask_the_argument_that_an_external_task_does_not(lh_server: Server) -> None:
    """02/E-3321."""

    @task
    def verify(pin: str) -> int:
        return len(pin)

    with lh_server.workers(verify), lh_server.workers(verifying), Client() as client:
        run = client.start(verifying, "hunter2")
        assert run.result() == 7
        assert "hunter2" not in repr(run.story())
        with pytest.raises(DeploymentError, match=r"cannot mask pin.*mask the argument in the workflow revealing"):
            deploy(revealing)
        with pytest.raises(TypeError, match="cannot mask pin"):
            client.run_task(verify_far, "hunter2")


def test_an_earlier_worker_gets_only_the_calls_that_it_reads(lh_server: Server) -> None:
    """04/E-3303."""
    with Client() as client:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(incompatible_tasks, "WorkerFit", lambda reads_calls, **fields: WorkerFit(**fields))
            with lh_server.workers(delete):
                waiting = [client.run_task(delete, "ada"), client.run_task(delete, "ada", True, region="east")]
                assert client.run_task(delete, "ada", True, "east").result() == "('ada', True, 'east') {} east"
                eventually(lambda: all("upgrade the worker" in job.explain() for job in waiting) or None, "the reason")
        with lh_server.workers(delete):
            assert [job.result() for job in waiting] == ["('ada',) {} north", "('ada', True) {'region': 'east'} east"]


def test_an_argument_binding_cannot_evade_a_bound(lh_server: Server) -> None:
    """04/E-3302."""

    @task
    @watched
    def refund(cents: Annotated[int, Field(le=100)] = 1) -> str:
        return "paid"

    with lh_server.workers(refund), Client() as client:
        assert client.run_task(refund, 100).result() == "(100,) {} paid"
        for spelling in ({"args": [101]}, {"kwargs": {"cents": 101}}):
            with pytest.raises(RunFailed, match="100"):
                client.start("task-refund", inputs={"call-spelling": spelling}).result()


def test_colliding_names_are_refused(lh_server: Server) -> None:
    """02/E-3330."""
    with pytest.raises(DeploymentError, match="mail-send"):
        deploy(task(lambda: 1, name="mail.send"), task(lambda: 2, name="mail_send"))


def answer(request: httpx.Request) -> httpx.Response:
    text = {"type": "output_text", "text": request.content.decode(), "annotations": []}
    message = {"type": "message", "id": "m", "role": "assistant", "status": "completed", "content": [text]}
    required = {"object": "response", "model": "m", "parallel_tool_calls": True, "tool_choice": "auto", "tools": []}
    return httpx.Response(200, json={"id": "r", "created_at": 1, "output": [message], **required})


assistant = openai.AsyncOpenAI(api_key="unused", http_client=httpx.AsyncClient(transport=httpx.MockTransport(answer)))
ask = task(assistant.responses.create, name="ask")


@workflow
async def asking(question: str) -> str:
    response = await ask(model="m", input=question)
    return response.output_text


@workflow
async def asking_directly(question: str) -> str:
    response = await assistant.responses.create(model="m", input=question)
    return response.output_text


def test_the_method_of_a_library_is_a_task(lh_server: Server) -> None:
    with lh_server.workers(asking), Client() as client:
        assert client.start(asking, "why?").result() == '{"model":"m","input":"why?"}'
    assert pickle.loads(pickle.dumps(ask)) is ask
    with pytest.raises(CompileError, match=r'= task\(assistant.responses.create, name="responses_create"\)'):
        asking_directly.compile()


web = httpx.Client(transport=httpx.MockTransport(lambda request: httpx.Response(200, text=request.url.query.decode())))
get = task(web.get, name="get")


@workflow
async def fetching() -> str:
    response = await get("http://mock.invalid/", params={"page": 2}, auth=("ada", "word"))
    return response.text


def test_a_parameter_of_such_a_method_may_also_accept_functions(lh_server: Server) -> None:
    with lh_server.workers(fetching), Client() as client:
        assert client.start(fetching).result() == "page=2"


def test_the_runs_of_a_decorated_workflow_do_not_share_a_default(lh_server: Server) -> None:
    with lh_server.workers(collect), Client() as client:
        assert [client.start(collect, item).result() for item in "ab"] == [["a"], ["b"]]


def test_a_world_makes_the_same_calls(world: World) -> None:
    world.allow(delete)
    world.send_event("app/user.confirmed")
    run = world.run(close, "ada")
    assert run.result() == "('ada',) {'dry_run': True} north north"
    assert run.emitted("app/user.deleted") == ["ada"]


def test_a_mask_holds_if_a_decorator_adds_an_argument(lh_server: Server) -> None:
    """04/E-3302."""

    def log_in(session: str, user: str = "", password: str = "") -> int:
        return len(password)

    @task(masked="password", reveals=True)
    @functools.wraps(log_in)
    def in_session(*args: str) -> int:
        return log_in("session", *args)

    with lh_server.workers(in_session), Client() as client:
        job = client.run_task(in_session, "ada", "hunter2")
        assert job.result() == 7
        assert "hunter2" not in repr(job.story())


def test_lh_passes_further_keywords(lh_server: Server) -> None:
    with lh_server.workers(delete), Client() as client:
        lh("tasks", "start", "billing.tasks.delete_account", "--id", "job", "--input", '{"user": "ada", "why": 1.5}')
        assert client.run("job").result() == "() {'why': 1.5, 'user': 'ada'} north"


def test_the_keywords_of_a_schedule_allow_the_next_deployment(lh_server: Server) -> None:
    deploy(collect, delete)
    with Client() as client:
        client.schedule(collect, "0 0 29 2 *", inputs={"item": "a", "tenant": "acme"})
        client.schedule(delete, "0 0 29 2 *", inputs={"user": "a", "tenant": "acme"})
        deploy(collect, delete)
        assert len(list(client.schedules(collect))) == 1


def test_none_replaces_the_default_of_a_worker(lh_server: Server) -> None:
    """04/E-3301."""

    @task
    def locate(region: str | None = REGION) -> str:
        return repr(region)

    with lh_server.workers(locate), Client() as client:
        assert [client.run_task(locate).result(), client.run_task(locate, None).result()] == ["'north'", "None"]


def test_lh_reads_the_constants_of_python_without_an_annotation(lh_server: Server) -> None:
    @task
    def wipe(dry, name: str):
        return repr([dry, name])

    deploy(wipe)
    with lh_server.workers(wipe), Client() as client:
        lh("tasks", "start", "wipe", "--id", "job", "--var", "dry=False", "--var", "name=None")
        assert client.run("job").result() == "[False, 'None']"


def test_lh_leaves_a_parameter_to_the_decorator(lh_server: Server) -> None:
    def greet(session: str, user: str) -> str:
        return f"{session} {user}"

    @task
    @functools.wraps(greet)
    def in_session(**kwargs: str) -> str:
        return greet("opened", **kwargs)

    deploy(in_session)
    with lh_server.workers(in_session), Client() as client:
        lh("tasks", "start", "greet", "--id", "job", "--var", "user=ada")
        assert client.run("job").result() == "opened ada"


NOT_GIVEN: Any = object()


@workflow
async def rename(name: str = NOT_GIVEN) -> bool:
    await emit("renamed", "")
    return name is NOT_GIVEN


def test_the_default_of_a_workflow_may_be_a_sentinel(lh_server: Server) -> None:
    with lh_server.workers(rename), Client() as client:
        assert [client.start(rename).result(), client.start(rename, "ada").result()] == [True, False]
