"""Sends generated JSON through every entrance, and compares what a workflow gets with what Pydantic reads."""

import os
import re
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import grpc
import pytest
from pydantic import TypeAdapter, ValidationError

from littlehorse.client import RunFailed
from littlehorse.testing import Server
from tests.durable.values.entrances import Sender, sending
from tests.durable.values.modules import module_of
from tests.durable.values.random_json import DEFINITIONS, Form, Forms

SEEDS = int(os.environ.get("LH_TEST_SCHEMA_SEEDS", "3"))
SAMPLES = 4
REFUSED = "refused"

SHOWN = """
def shown(value: Any) -> str:
    if isinstance(value, BaseModel) or hasattr(value, "__dataclass_fields__"):
        return type(value).__name__ + shown(vars(value))
    if isinstance(value, dict):
        return str(sorted((shown(key), shown(item)) for key, item in value.items()))
    if isinstance(value, (list, tuple, set)):
        return type(value).__name__ + str((sorted if isinstance(value, set) else list)(map(shown, value)))
    if isinstance(value, (datetime, clock)):
        return (value.astimezone(UTC) if isinstance(value, datetime) else value).isoformat()
    return repr(int(value) if isinstance(value, float) and value.is_integer() else value)
"""
WORKFLOWS = """
Value{n} = {annotation}
@dataclass
class Answer{n}:
    values: list[Value{n}]
@external_task
async def outside_{n}() -> Value{n}: ...
@workflow
async def given_{n}(value: Value{n}, waits: bool = False) -> str:
    if waits:
        await receive("go", bool)
    return shown(value)
@workflow
async def fetched_{n}(way: str) -> str:
    if way == "event":
        return shown(await receive("event-{n}", Value{n}))
    if way == "key":
        return shown(await receive("keyed-{n}", Value{n}, key=current_run().id))
    if way == "form":
        return shown((await ask(Answer{n}, user=current_run().id)).values[0])
    return shown(await outside_{n}())
"""


def entrances(sender: Sender, n: int, text: str, valid: str | None) -> dict[str, Callable[[], str | None]]:
    """Returns functions that send the text and return the id of the run that gets it. `valid` starts other runs."""
    given, fetched = f"given-{n}", f"fetched-{n}"

    def event() -> str:
        sender.post(run := sender.start(fetched, way='"event"'), f"event-{n}", text)
        return run

    def early_event() -> str:
        sender.post(run := sender.new_id(), f"event-{n}", text)
        return sender.start(fetched, run, way='"event"')

    def keyed_event() -> str:
        sender.post_to_key(run := sender.new_id(), f"keyed-{n}", text)
        return sender.start(fetched, run, way='"key"')

    def task_result() -> str:
        run = sender.start(fetched, way='"task"')
        sender.execute(f"outside-{n}", text)
        return run

    def answer() -> str:
        sender.answer(run := sender.start(fetched, way='"form"'), values=f"[{text}]")
        return run

    def correction() -> str:
        sender.correct(run := sender.start(given, value=str(valid), waits="true"), "value", text)
        sender.post(run, "go", "true")
        return run

    def rerun() -> str:
        sender.post(run := sender.start(given, value=str(valid), waits="true"), "go", "true")
        sender.result(run)
        sender.post(again := sender.rerun(run, "value", text), "go", "true")
        return again

    ways = (event, early_event, keyed_event, answer, task_result, *([correction, rerun] if valid else ()))
    return {
        "start": lambda: sender.start(given, value=text),
        "schedule": lambda: sender.schedule(given, value=text),
        **{way.__name__: way for way in ways},
    }


def outcome(sender: Sender, send: Callable[[], str | None]) -> str | None:
    try:
        run = send()
        return None if run is None else str(sender.result(run))
    except grpc.RpcError as error:
        is_refusal = error.code() is grpc.StatusCode.INVALID_ARGUMENT and error.details().startswith("Invalid value of")
        return REFUSED if is_refusal else str(error.details())
    except RunFailed as error:
        return REFUSED if re.search(r"Invalid value of result\b", str(error)) else str(error)


def read_by_pydantic(module: Any, n: int, text: str) -> str:
    annotation = getattr(module, f"Value{n}")
    try:
        return str(module.shown(TypeAdapter(annotation).validate_json(text, strict=None if n % 2 else True)))
    except ValidationError:
        return REFUSED


def draw(forms: Forms, n: int) -> Form:
    """Returns a model for an odd number, and otherwise a form without models, which Pydantic must read strictly."""
    return forms.record(2, is_model=True) if n % 2 else forms.form(2, in_model=False)


@pytest.mark.parametrize("seed", [0, *(pytest.param(each, marks=pytest.mark.slow) for each in range(1, SEEDS))])
def test_every_entrance_agrees_with_pydantic(
    seed: int, lh_server_of_session: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-1241, E-1242, E-1243, E-1244, E-1245, E-1246: it refuses the same, and a run sees an equal value."""
    forms = Forms(seed)
    drawn = [draw(forms, n) for n in range(4 if seed else 2)]
    workflows = [WORKFLOWS.format(n=n, annotation=form.annotation) for n, form in enumerate(drawn)]
    module = module_of("\n".join([DEFINITIONS, SHOWN, *forms.classes, *workflows]), tmp_path)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    differences = []
    definitions = [getattr(module, f"{kind}_{n}") for n in range(len(drawn)) for kind in ("given", "fetched")]
    outside = [getattr(module, f"outside_{n}") for n in range(len(drawn))]
    with sending(lh_server_of_session, definitions, outside) as sender:
        for n, form in enumerate(drawn):
            samples = {it.sent: read_by_pydantic(module, n, it.meant) for it in (form.sample() for _ in range(SAMPLES))}
            valid = next((text for text, read in samples.items() if read != REFUSED), None)
            for text, expected in samples.items():
                for name, send in entrances(sender, n, text, valid).items():
                    got = outcome(sender, send)
                    if got != expected and (got is not None or expected == REFUSED):
                        differences.append(f"{form.annotation}, {name}, {text}: {got}, not {expected}")
    assert not differences, "\n".join([*differences, *forms.classes])
