"""Sends generated values through every entrance, and then through the steps of a release with other validators.

Pydantic is the oracle: an entrance accepts what it accepts, and each step gets the object that it returns (03/E-7600,
E-8050). A value is a model, or has its validators in `Annotated`.
"""

import json
import os
import random
import re
import sys
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

import grpc
import pytest
from anyio.from_thread import start_blocking_portal
from pydantic import TypeAdapter, ValidationError

from littlehorse import create_workflow_spec
from littlehorse._text.run_ids import run_name
from littlehorse.client import Client, InvalidRequest, RequestFailed, RunFailed
from littlehorse.model import ListNodeRunsRequest
from littlehorse.testing import Server
from littlehorse.workflow import Workflow, WorkflowThread
from tests.durable.background_workers import set_environment
from tests.durable.values.entrances import Sender, sending
from tests.durable.values.front_ends import front_ends
from tests.durable.values.modules import SECONDS, module_of
from tests.durable.values.random_json import Sample
from tests.durable.values.random_validators import draw_annotated
from tests.durable.values.test_entrances import Ways, contract_ways, fetched, program_ways, strict_ways
from tests.durable.values.test_validated_once import draw_models
from tests.support.driver import eventually

SEEDS = int(os.environ.get("LH_TEST_SCHEMA_SEEDS", "8"))
WORKFLOWS = """
from littlehorse.durable import ask, current_run, external_task, on_request, receive, until

Value = {annotation}  # first validator

@dataclass
class Answer0:
    values: list[Value]
    # post_init

def shown(value: Any) -> str:
    if isinstance(value, BaseModel):
        return f"{{value!r}} {{value.model_dump(exclude_unset=True)}} {{value.__pydantic_private__}}"
    return repr(value)

@external_task
async def outside_0() -> Value: ...
@task
async def echo(held: Answer0) -> Answer0:
    return held
@task
async def show(value: Value) -> str:
    return shown(value)
@workflow
async def relay(value: Value, is_first: bool = True) -> str:
    if is_first:
        relay.continue_as_new(value, False)
    return await show(value)

async def later(value: Any) -> str:
    await receive("later", bool)
    return await relay((await echo(Answer0([value]))).values[0])

@workflow
async def given_0(value: Value, waits: bool = False) -> str:
    if waits:
        await receive("go", bool)
    return await later(value)
@workflow
async def fetched_0(way: str) -> str:
    if way == "event":
        return await later(await receive("event-0", Value))
    if way == "key":
        return await later(await receive("keyed-0", Value, key=current_run().id))
    if way == "form":
        return await later((await ask(Answer0, group="clerks")).values[0])
    if way == "request":
        taken = []
        @on_request("take")
        def take(value: Value) -> None:
            taken.append(value)
        await until(lambda: taken)
        return await later(taken[0])
    return await later(await outside_0())
"""
REASONS = "too much|less than|below|at most|Base64 decoding|in the (future|past)|point to a directory|valid integer"
REFUSAL = "raise ValueError('validated again')"
FIRST_VALIDATOR = f"    own: int\n    @model_validator(mode='after')\n    def refuse(self): {REFUSAL}\n"


def drawn(kind: str, seed: int, is_valid: bool, folder: Path) -> tuple[str, str, str | None]:
    """Returns a program, the JSON of an input, and what its tasks must get. For odd seeds, no model has a validator."""
    draw = random.Random(seed)
    while True:
        if kind == "model":
            (source, data), annotation = draw_models(draw, has_validators=seed % 2 == 0), "M2"
        else:
            source, annotation, data = draw_annotated(draw)
        source = source.replace("    CALLS.append(number)\n", "") + WORKFLOWS.format(annotation=annotation)
        module = module_of(source, folder)
        try:
            expected = module.shown(TypeAdapter(module.Value).validate_json(json.dumps(data)))
        except ValidationError:
            expected = None
        if is_valid == (expected is not None) and data is not None:  # null stands for an omitted input
            return source, json.dumps(data), expected


def next_release(source: str) -> str:
    """Changes what the validators compute and accept, and gives each type a further one, which may be its first."""
    edited = source.replace('"step": 1, "most": 90', '"step": 7, "most": -1').replace("    own: int\n", FIRST_VALIDATOR)
    further = f"\ndef refuse(it): {REFUSAL}\nValue = Annotated[Value, AfterValidator(refuse)]"
    return edited.replace("# post_init", f"def __post_init__(self): {REFUSAL}").replace("# first validator", further)


def release_of(source: str, folder: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    folder.mkdir()
    module = module_of(source, folder)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    return module


def refusal_of(sender: Sender, send: Callable[[], str | None], name: str, runs: dict[str, str]) -> str:
    """Sends a value, and returns why it is refused. If its run gets past the entrance, that is added to `runs`."""
    try:
        run = sender.client.run_by_id(str(send()))
    except (grpc.RpcError, InvalidRequest, RequestFailed, RunFailed) as error:
        return str(error)

    def outcome() -> list[str] | None:
        if "ERROR" in str(run.status()):
            return [run.explain()]
        if run.waits_for("later"):
            runs[name] = run.id
            return [""]
        return [notes for notes in sender.user_task_notes(run.id) if notes] or None

    return eventually(outcome, "the value has been read")[0]


def further_ways(sender: Sender, text: str) -> Ways:
    """Returns the ways that only a worker can judge: a request, and the call of a workflow in another language."""
    data = json.loads(text)

    def as_child() -> str:
        parent = sender.client.run_by_id(built(sender, "parent", lambda wf: wf.run_wf("given-0", {"value": data})))
        parent.result(timeout=SECONDS)
        nodes = sender.stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id={"id": parent.id})).results
        return next(run_name(it.run_child_wf.child_wf_run_id) for it in nodes if it.HasField("run_child_wf"))

    def request(run: str) -> None:
        sender.client.run_by_id(run).request("take", data, timeout=SECONDS)

    return {"request": fetched(sender, 0, "request", request), "child of another language": as_child}


def built(sender: Sender, name: str, build: Callable[[WorkflowThread], Any]) -> str:
    """Starts a workflow of the builder, as a program in another language would write it."""
    create_workflow_spec(Workflow(name, build), sender.config)
    return sender.start(name)


def results_of_task(sender: Sender, text: str) -> dict[str, str]:
    """Returns the result or the refusal of each way in which a value enters a task."""
    data = json.loads(text)
    ways: dict[str, Callable[[], object]] = {
        "job": lambda: sender.client.run_task("show", data).result(timeout=SECONDS),
        "task of another language": lambda: sender.result(
            built(sender, "caller", lambda wf: wf.complete(wf.execute("show", data)))
        ),
    }
    results = {}
    for name, way in ways.items():
        try:
            results[name] = str(way())
        except (InvalidRequest, RunFailed) as error:
            results[name] = str(error)
    return results


def case_of(kind: str, seed: int, is_valid: bool) -> object:
    return pytest.param(kind, seed, is_valid, marks=[pytest.mark.slow] if seed > 1 else [])


@pytest.mark.parametrize(
    ("kind", "seed", "is_valid"),
    [case_of(kind, seed, it) for kind in ("model", "annotated") for seed in range(SEEDS) for it in (True, False)],
)
def test_a_value_is_validated_at_its_entrance_and_nowhere_else(
    kind: str, seed: int, is_valid: bool, lh_server_of_session: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source, text, expected = drawn(kind, seed, is_valid, tmp_path)
    sample, runs = Sample(text, text), dict[str, str]()
    old = release_of(source, tmp_path / "old", monkeypatch)
    with (
        sending(lh_server_of_session, [old.given_0, old.fetched_0], [old.outside_0]) as sender,
        front_ends(sender, [0], tmp_path) as ends,
    ):
        valid = text if is_valid else None
        ways = contract_ways(sender, 0, text, valid) | program_ways(sender, ends, 0, sample)
        ways |= strict_ways(sender, ends, 0, sample, valid) | further_ways(sender, text)
        # A rerun needs a run that has ended.
        refusals = {
            name: refusal_of(sender, way, name, runs) for name, way in ways.items() if way and "rerun" not in name
        }
        of_task = results_of_task(sender, text)
    assert len(refusals) >= 21
    for name, refusal in (refusals if is_valid else refusals | of_task).items():
        assert not refusal if is_valid else re.search(REASONS, refusal), (name, refusal)
    if not is_valid:
        return
    assert of_task == dict.fromkeys(of_task, expected)

    set_environment(lh_server_of_session, monkeypatch)
    with Client() as client:  # only a worker of the next release will see this input
        runs["start before the release"] = client.start("given-0", inputs={"value": json.loads(text)}).id
    new = release_of(next_release(source), tmp_path / "new", monkeypatch)
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(portal.call(lh_server_of_session.workers, new.given_0, new.fetched_0)),
        Client() as client,
    ):
        for run in runs.values():
            client.run_by_id(run).send_event("later", True)
        results = {name: client.run_by_id(run).result(timeout=SECONDS) for name, run in runs.items()}
    assert results == dict.fromkeys(runs, expected)
