"""Sends generated models through every entrance, and then through the steps of a release with other validators.

Pydantic is the oracle: an entrance accepts what it accepts, and each step gets the object that it returns (03/E-7600).
"""

import json
import random
import re
import sys
from collections.abc import Callable
from pathlib import Path
from types import ModuleType

import grpc
import pytest
from anyio.from_thread import start_blocking_portal
from pydantic import ValidationError

from littlehorse.client import Client, InvalidRequest
from littlehorse.testing import Server
from tests.durable.background_workers import set_environment
from tests.durable.values.entrances import Sender, sending
from tests.durable.values.front_ends import front_ends
from tests.durable.values.modules import SECONDS, module_of
from tests.durable.values.random_json import Sample
from tests.durable.values.test_entrances import contract_ways, program_ways, strict_ways
from tests.durable.values.test_validated_once import draw_models
from tests.support.driver import eventually

WORKFLOWS = """
from littlehorse.durable import ask, current_run, external_task, receive

@dataclass
class Answer0:
    values: list[M2]
    # post_init

def shown(value: M2) -> str:
    return f"{value!r} {value.model_dump(exclude_unset=True)} {value.__pydantic_private__}"

@external_task
async def outside_0() -> M2: ...
@task
async def echo(held: Answer0) -> Answer0:
    return held
@task
async def show(value: M2) -> str:
    return shown(value)
@workflow
async def relay(value: M2) -> str:
    return await show(value)

async def later(value: M2) -> str:
    await receive("later", bool)
    return await relay((await echo(Answer0([value]))).values[0])

@workflow
async def given_0(value: M2, waits: bool = False) -> str:
    if waits:
        await receive("go", bool)
    return await later(value)
@workflow
async def fetched_0(way: str) -> str:
    if way == "event":
        return await later(await receive("event-0", M2))
    if way == "key":
        return await later(await receive("keyed-0", M2, key=current_run().id))
    if way == "form":
        return await later((await ask(Answer0, group="clerks")).values[0])
    return await later(await outside_0())
"""
REFUSAL = "raise ValueError('validated again')"
FIRST_VALIDATOR = f"    own: int\n    @model_validator(mode='after')\n    def refuse(self): {REFUSAL}\n"


def drawn(seed: int, is_valid: bool, folder: Path) -> tuple[str, str, str | None]:
    """Returns a program, the JSON of an input, and what its tasks must get. For odd seeds, no model has a validator."""
    draw = random.Random(seed)
    while True:
        source, data = draw_models(draw, has_validators=seed % 2 == 0)
        source = source.replace("    CALLS.append(number)\n", "") + WORKFLOWS
        module = module_of(source, folder)
        try:
            expected = module.shown(module.M2.model_validate_json(json.dumps(data)))
        except ValidationError:
            expected = None
        if is_valid == (expected is not None):
            return source, json.dumps(data), expected


def next_release(source: str) -> str:
    """Changes what the validators compute and accept, and gives each class a further one, which may be its first."""
    edited = source.replace('"step": 1, "most": 90', '"step": 7, "most": -1').replace("    own: int\n", FIRST_VALIDATOR)
    return edited.replace("# post_init", f"def __post_init__(self): {REFUSAL}")


def release_of(source: str, folder: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    folder.mkdir()
    module = module_of(source, folder)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    return module


def refusal_of(sender: Sender, send: Callable[[], str | None], runs: list[str]) -> str:
    """Sends a value, and returns why it is refused. If its run gets past the entrance, that is added to `runs`."""
    try:
        run = sender.client.run_by_id(str(send()))
    except (grpc.RpcError, InvalidRequest) as error:
        return str(error)

    def outcome() -> list[str] | None:
        if "ERROR" in str(run.status()):
            return [run.explain()]
        if run.waits_for("later"):
            runs.append(run.id)
            return [""]
        return [notes for notes in sender.user_task_notes(run.id) if notes] or None

    return eventually(outcome, "the value has been read")[0]


def case_of(seed: int, is_valid: bool) -> object:
    marks = [pytest.mark.slow] if seed > 1 else []
    if (seed, is_valid) == (5, True):
        reason = "In the answer to a form, an omitted optional field of a nested model counts as set"
        marks.append(pytest.mark.xfail(reason=reason, raises=AssertionError, strict=True))
    return pytest.param(seed, is_valid, marks=marks)


@pytest.mark.parametrize(("seed", "is_valid"), [case_of(seed, it) for seed in range(8) for it in (True, False)])
def test_a_model_is_validated_at_its_entrance_and_nowhere_else(
    seed: int, is_valid: bool, lh_server_of_session: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source, text, expected = drawn(seed, is_valid, tmp_path)
    sample, runs = Sample(text, text), list[str]()
    old = release_of(source, tmp_path / "old", monkeypatch)
    with (
        sending(lh_server_of_session, [old.given_0, old.fetched_0], [old.outside_0]) as sender,
        front_ends(sender, [0], tmp_path) as ends,
    ):
        valid = text if is_valid else None
        ways = contract_ways(sender, 0, text, valid) | program_ways(sender, ends, 0, sample)
        ways |= strict_ways(sender, ends, 0, sample, valid)
        # A rerun needs a run that has ended.
        refusals = {name: refusal_of(sender, way, runs) for name, way in ways.items() if way and "rerun" not in name}
    assert len(refusals) >= 20
    for name, text in refusals.items():
        assert not text if is_valid else re.search("too much|less than|below|at most", text), (name, text)

    new = release_of(next_release(source), tmp_path / "new", monkeypatch)
    set_environment(lh_server_of_session, monkeypatch)
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(portal.call(lh_server_of_session.workers, new.given_0, new.fetched_0)),
        Client() as client,
    ):
        for run in runs:
            client.run_by_id(run).send_event("later", True)
        assert [client.run_by_id(run).result(timeout=SECONDS) for run in runs] == [expected] * len(runs)
