"""Options and arguments of jobs, and the one workflow that all jobs of a task share."""

import asyncio
import inspect
import random
import uuid
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import timedelta
from typing import Annotated, Any
from unittest.mock import Mock

import pytest
from pydantic import BaseModel

from littlehorse.client import (
    AsyncClient,
    Client,
    Conflict,
    InvalidRequest,
    Limit,
    MaskedValue,
    NotFound,
    Run,
    RunFailed,
)
from littlehorse.config import LHConfig
from littlehorse.durable import Backoff, task
from littlehorse.durable.deploying.job_workflow import EXACT_BRANCHES_MAX
from littlehorse.exceptions import TaskSchemaMismatchException
from littlehorse.model import ListTaskRunsRequest, ScheduleWfRequest, SearchWfSpecRequest, TaskDefId, VariableValue
from littlehorse.testing import Server, async_until
from littlehorse.worker import LHType, WorkerContext, Workers, task_definition
from littlehorse.workflow import Workflow
from tests.client.loop import with_client
from tests.values.random_types import is_same, sample

pytestmark = pytest.mark.usefixtures("lh_server")


async def export(customer: str, pages: int | None = 10) -> str:
    """Returns its inputs."""
    return f"{customer} {pages}"


def options_of(run: Run) -> tuple[int, int]:
    """Returns the retries and the timeout that the server has given to the task of a job."""
    with LHConfig() as config:
        (task_run,) = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results
    return task_run.total_attempts - 1, task_run.timeout_seconds


def versions() -> int:
    """Returns the number of versions of the workflow of `export`."""
    with LHConfig() as config:
        return len(config.stub().SearchWfSpec(SearchWfSpecRequest(name="task-export", limit=1000)).results)


def test_a_job_has_its_own_timeout(lh_server: Server) -> None:
    """09/PY-60: it outlasts the default minute, and ends at its own timeout."""

    async def run() -> None:
        begun: list[str] = []
        finish = asyncio.Event()

        async def transcode(film: str) -> None:
            begun.append(film)
            await finish.wait()

        async def have_begun() -> bool:
            return len(begun) == 2

        async with AsyncClient() as client, Workers({"transcode": transcode}):
            long = await client.run_task(transcode, "long", timeout=timedelta(minutes=10))
            short = await client.task(transcode, timeout=120)("short")
            await async_until(have_begun, "both have begun")
            await lh_server.async_skip(seconds=150, patience=0.1)
            with pytest.raises(RunFailed, match="timed out"):
                await short.result(timeout=30)
            finish.set()
            assert await long.wait(30) == "COMPLETED"

    asyncio.run(run())


def test_a_job_has_the_backoff_of_its_function() -> None:
    """Also if jobs with the same retries and timeout had another one."""
    with Client() as client, LHConfig() as config:
        for backoff in (Backoff(), Backoff(5), Backoff(5, 3), Backoff(5, 3, 60), Backoff()):
            run = client.run_task(task(retries=2, backoff=backoff)(export), "ada")
            (task_run,) = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results
            assert task_run.exponential_backoff == backoff.to_message()


def test_a_name_is_found_while_tasks_are_registered(monkeypatch: pytest.MonkeyPatch) -> None:
    """Reading the function stands for another thread, which registers a task in the middle of the search."""
    monkeypatch.setattr(task_definition, "_known_tasks", {})

    class Registering:
        @property
        def function(self) -> object:
            task_definition.remember_task("late", Mock(function=len))
            return len

    task_definition.remember_task("early", Registering())
    assert task_definition.task_def_name(export) == "export"


def test_concurrent_clients_share_one_workflow() -> None:
    """09/PY-60: each job gets its own options, and the versions stop growing once the latest one has them all."""
    options = [(retries, timeout) for retries in (0, 3) for timeout in (60, 600)]

    def start_all(seed: int) -> list[str]:
        with Client() as client:
            order = random.Random(seed).sample(options, len(options))
            runs = [client.run_task(export, "ada", retries=retries, timeout=timeout) for retries, timeout in order]
            assert [options_of(run) for run in runs] == order
            return [run.id for run in runs]

    with ThreadPoolExecutor(4) as pool:
        ids = [id for each in pool.map(start_all, range(4)) for id in each] + start_all(4)
        before = versions()
        ids += [id for each in pool.map(start_all, range(5, 9)) for id in each]
    assert versions() == before
    with Client() as client:
        assert {run.id for run in client.runs("task-export", variables={"customer": "ada"})} == set(ids)
        assert options_of(client.start("task-export", inputs={"customer": "ada"})) == (0, 60)
        unknown = client.start("task-export", inputs={"customer": "ada", "job-options": "retries=9"})
        with pytest.raises(RunFailed, match="no step for the value of job-options"):
            unknown.result(timeout=30)


@with_client
async def test_concurrent_calls_of_one_client_add_one_version_for_each_option(client: AsyncClient) -> None:
    """Whatever their order."""
    await asyncio.gather(*(client.run_task(export, "ada", retries=1 + number % 3) for number in range(60)))
    assert versions() == 3


def test_computed_timeouts_do_not_add_versions_without_end() -> None:
    """09/PY-60: from some number on they are rounded up, never down."""
    with Client() as client:
        runs = [client.run_task(export, "ada", timeout=seconds) for seconds in range(100, 250)]
        assert [options_of(runs[at]) for at in (0, -1)] == [(0, 100), (0, 256)]
    assert versions() == EXACT_BRANCHES_MAX


def test_a_limit_of_the_workflow_counts_jobs_with_any_options() -> None:
    """And a refused job is no job with the same key."""
    with Client() as client:
        client.run_task(export, "ada")
        client.put_limit(Limit("one", workflow="task-export", by="customer", running=1, when_full="refuse"))
        client.run_task(export, "bob", timeout=600)
        with pytest.raises(Conflict):
            client.run_task(export, "bob", retries=3)


def test_keys_of_jobs_from_earlier_releases_are_found() -> None:
    """These jobs ran under a name with their number of retries."""
    with Client() as client, LHConfig() as config:
        first = client.run_task(export, "ada", key=7)
        assert client.run_task(export, "ada", key="7", retries=2).id == first.id
        for name in ("task-export-3-retries", "task-export-all"):
            config.stub().PutWfSpec(Workflow(name, lambda thread: thread.sleep(60)).compile())
            client.start(name, key=name)
        assert not client.run_task(export, "ada", key="task-export-3-retries", retries=3).is_new
        with pytest.raises(Conflict, match="belongs to a run of task-export-all"):
            client.run_task(export, "ada", key="task-export-all")


@with_client
async def test_parameters_may_have_the_names_of_options(client: AsyncClient) -> None:
    """09/PY-61: an ambiguous keyword is refused, and `task` separates the two."""

    async def store(text: str, key: str | None = "latest", retries: int = 1, delay: int = 2, timeout: int = 3) -> str:
        return f"{text} {key} {retries} {delay} {timeout}"

    async with Workers({"store": store}):
        ambiguous: dict[str, Any] = {"key": None, "retries": 0, "delay": 0}
        for name, value in ambiguous.items():
            with pytest.raises(TypeError, match=f"{name} is both a parameter of store and an option"):
                await client.run_task(store, "a", **{name: value})
        separate = await client.task(store, key="job", retries=2)("a", key=None, retries=7, delay=8, timeout=9)
        assert (separate.id, await separate.result(timeout=30)) == ("job", "a None 7 8 9")
        positional = await client.run_task(store, "a", "monday", key="other", timeout=5)
        assert (positional.id, await positional.result(timeout=30)) == ("other", "a monday 1 2 5")


@pytest.mark.parametrize(
    ("options", "error", "text"),
    [
        ({"timeout": 0}, ValueError, "give more than 0"),
        ({"timeout": float("inf")}, ValueError, "finite"),
        ({"timeout": "10m"}, TypeError, "seconds or a timedelta"),
        ({"retries": 2**31}, ValueError, "up to"),
        ({"retries": 1.5}, TypeError, "whole number"),
        ({"key": 1.5}, TypeError, "a string, an integer or a UUID, not float"),
    ],
)
def test_invalid_options_are_named(options: dict[str, Any], error: type[Exception], text: str) -> None:
    """No job starts."""
    with Client() as client, pytest.raises(error, match=text):
        client.run_task(export, "ada", **options)


@pytest.mark.usefixtures("workflows")
def test_integers_and_uuids_are_keys() -> None:
    """09/PY-62: they are the same keys as their texts."""
    with Client() as client:
        for key in (0, -5, uuid.UUID(int=7)):
            run = client.run_task(export, "ada", key=key)
            assert client.run(key).id == client.run(str(key)).id == run.id
            assert not client.start("task-export", key=key, inputs={"customer": "ada"}).is_new
            assert client.schedule("task-export", "0 0 1 1 *", key=key, inputs={"customer": "ada"}).id == run.id
            assert [bool(run.send_event("paid", 9.9, event_id=each)) for each in (key, str(key))] == [True, False]
            assert [bool(client.send_event("paid", each, 9.9)) for each in (key, str(key))] == [True, False]


def generated_function(chance: random.Random, calls: list[dict[str, Any]]) -> tuple[Any, list[Any], dict[str, Any]]:
    """Returns a function with random parameters that records its calls, and arguments for it."""
    parameters, positional, named = [], [], {}
    for number in range(4):
        annotation, value = sample(chance, 2)
        name, way = f"p{number}", chance.choice(["given", "none", "default", "none for default"])
        has_default = number >= 2 and "default" in way
        kind = inspect.Parameter.KEYWORD_ONLY if number >= 2 else inspect.Parameter.POSITIONAL_OR_KEYWORD
        default = value if has_default else inspect.Parameter.empty
        parameters.append(inspect.Parameter(name, kind, annotation=annotation, default=default))
        if number == 0:
            positional.append(value)
        elif not has_default or "none" in way:
            named[name] = None if "none" in way else value
    signature = inspect.Signature(parameters, return_annotation=None)

    async def function(*arguments: Any, **keywords: Any) -> None:
        bound = signature.bind(*arguments, **keywords)
        bound.apply_defaults()
        calls.append(dict(bound.arguments))

    function.__signature__ = signature  # type: ignore[attr-defined]
    return function, positional, named


@with_client
async def test_a_job_gets_the_arguments_of_a_direct_call(client: AsyncClient) -> None:
    """09/PY-61: for generated signatures and values, with their types."""
    calls: dict[str, list[dict[str, Any]]] = {f"generated-{seed}": [] for seed in range(25)}
    cases = {name: generated_function(random.Random(name), calls[name]) for name in calls}
    async with Workers({name: case[0] for name, case in cases.items()}, concurrency=1) as workers:
        await workers.ready()
        for name, (function, positional, named) in cases.items():
            await function(*positional, **named)
            await (await client.task(function)(*positional, **named)).result(timeout=30)
            assert is_same(*calls[name]), name


def test_callers_without_the_function_get_its_defaults(monkeypatch: pytest.MonkeyPatch) -> None:
    """09/PY-28a: the worker has stored them in the TaskDef. An explicit None is not the default."""

    async def run() -> None:
        async with AsyncClient() as client, Workers({"export": export}) as workers:
            await workers.ready()
            monkeypatch.setattr(task_definition, "_known_tasks", {})
            runs = [
                await client.run_task("export", "ada"),
                await client.run_task("export", "ada", None),
                await client.start("task-export", inputs={"customer": "ada"}),
            ]
            assert [await run.result(timeout=30) for run in runs] == ["ada 10", "ada None", "ada 10"]

    asyncio.run(run())


@dataclass
class Book:
    """A large input."""

    text: str


@with_client
async def test_non_ascii_text_keeps_its_size(client: AsyncClient) -> None:
    """09/PY-16: as an input and as a result; escaped, it would have 6 MB."""

    async def copy(book: Book) -> Book:
        return book

    book = Book("ж" * 1_000_000)
    async with Workers({"copy": copy}):
        assert await (await client.run_task(copy, book)).result(Book, timeout=30) == book


def test_a_schedule_of_an_earlier_release_is_the_same_schedule() -> None:
    """09/PY-16: its inputs have escapes, and the server compares bytes."""

    async def read(book: Book) -> None: ...

    with Client() as client, LHConfig() as config:
        client.run_task(read, Book(""))
        inputs = {"book": VariableValue(json_obj='{"text": "\\u0436"}')}
        request = ScheduleWfRequest(id="a", wf_spec_name="task-read", cron_expression="0 0 1 1 *", variables=inputs)
        config.stub().ScheduleWf(request)
        assert client.schedule("task-read", "0 0 1 1 *", key="a", inputs={"book": Book("ж")}).id == "a"


class Export(BaseModel):
    """An input with rules."""

    table: str
    rows: int


@with_client
async def test_a_validation_error_names_its_fields(client: AsyncClient) -> None:
    """04/TW-57a: whether the input or the function raises it."""

    async def as_input(job: Export) -> None: ...

    async def inside(job: dict[str, Any]) -> None:
        Export(**job)

    async with Workers({"as-input": as_input, "inside": inside}):
        with pytest.raises(InvalidRequest, match="table: Field required; rows: Input should be a valid integer"):
            await client.run_task(as_input, {"rows": "many"})
        for function in (as_input, inside):
            run = await client.run_task(function, VariableValue(json_obj='{"rows": "many"}'))
            assert await run.wait(30) == "ERROR"
            text = await run.explain()
            assert all(part in text for part in ("table", "Field required", "rows", "valid integer")), text
            assert not any(part in text for part in ("\n", "https://")), text


@with_client
async def test_the_failure_of_a_task_group_names_its_members(client: AsyncClient) -> None:
    """04/TW-57a: the group cancels the function, which is no cancellation of the attempt."""

    async def pay() -> None:
        raise ValueError("no card")

    async def pay_all() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(pay())

    async with Workers({"pay-all": pay_all}):
        with pytest.raises(RunFailed, match=r"ExceptionGroup: .* ValueError: no card"):
            await (await client.run_task(pay_all)).result(timeout=30)


@with_client
async def test_masked_values_of_a_job_are_not_shown(client: AsyncClient) -> None:
    """09/PY-61: neither the input, its default and the result, nor an error that would quote them."""

    async def issue(
        card: Annotated[Export, LHType("card", masked=True)],
        pin: Annotated[str, LHType("pin", masked=True)] = "secret-1",
    ) -> Annotated[str, LHType("code", masked=True)]:
        return "secret-2"

    async with Workers({"issue": issue}):
        good = await client.run_task(issue, Export(table="secret-3", rows=1), retries=1)
        bad = await client.run_task(issue, VariableValue(json_obj='{"table": "a", "rows": "secret-4"}'))
        with pytest.raises(MaskedValue):
            await good.result(timeout=30)
        assert await bad.wait(30) == "ERROR"
        assert "The masked input card cannot be converted" in await bad.explain()
        with LHConfig() as config:
            definition = config.stub().GetTaskDef(TaskDefId(name="issue"))
        assert "secret-" not in f"{await good.story()} {await bad.story()} {definition}"


def test_a_function_has_its_name_in_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    """09/PY-60a: in a program that has neither registered nor executed it. No worker would poll its own name."""
    monkeypatch.setattr(task_definition, "_known_tasks", {})
    with Client() as client:
        monkeypatch.setitem(globals(), "TASKS", {"export-2": export, "export-3": export})
        with pytest.raises(ValueError, match="several TaskDefs"):
            client.run_task(export, "ada")
        monkeypatch.setitem(globals(), "TASKS", {"export": print, "export-2": export})
        assert "no worker polls export-2" in client.run_task(export, "ada").explain()


@with_client
async def test_a_task_is_scheduled_before_its_first_job(client: AsyncClient) -> None:
    """09/PY-60b: its worker has registered the TaskDef only."""
    async with Workers({"export": export}) as workers:
        await workers.ready()
        for _ in range(2):
            await client.schedule("task-export", "0 9 * * *", key="daily", inputs={"customer": "ada"})
        assert ([each.id async for each in client.schedules("task-export")], versions()) == (["daily"], 1)
        with pytest.raises(NotFound, match="task-import"):
            await client.schedule("task-import", "0 9 * * *")


@with_client
async def test_a_parameter_with_a_default_precedes_the_context(client: AsyncClient) -> None:
    """09/PY-28a: the error for one behind the context shows a signature that works."""

    async def wrong(to: str, context: WorkerContext, language: str = "en") -> None: ...

    async def right(to: str, language: str = "en", *, context: WorkerContext) -> str:
        return f"{to} {language} {context.attempt_number}"

    async with Workers({"wrong": wrong}) as workers:
        with pytest.raises(TaskSchemaMismatchException, match=r"\*, context: WorkerContext"):
            await workers.ready()
    async with Workers({"right": right}):
        assert await (await client.run_task(right, "ada")).result(timeout=30) == "ada en 0"


class Declined(Exception):
    def __init__(self, code: int) -> None:
        super().__init__(f"code {code}")
        self.code = code


@with_client
async def test_the_failure_of_a_job_has_its_exception(client: AsyncClient) -> None:
    """03/E-1973: without the masked inputs."""

    async def charge(card: Annotated[str, LHType("card", masked=True)]) -> None:
        error = Declined(51)
        vars(error)["card"] = card
        raise error

    async with Workers({"charge": charge}):
        with pytest.raises(RunFailed) as failed:
            await client.task(charge).prepare("4111 1111 1111 1111").result(timeout=30)
    assert failed.value.is_instance(Declined)
    assert (failed.value.text, failed.value.fields) == ("code 51", {"code": 51, "card": "*****"})
