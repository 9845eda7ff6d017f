"""Sends generated JSON through every entrance, and compares what a workflow gets with what Pydantic reads.

A seed is an annotation with a valid and an invalid value. `LH_TEST_SCHEMA_SEEDS=300` tries more.
03/E-2212 lists the differences.
"""

import json
import os
import re
import sys
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import grpc
import pytest
from pydantic import TypeAdapter, ValidationError

from littlehorse.client import InvalidRequest, RunFailed
from littlehorse.testing import Server
from tests.durable.values.entrances import Sender, sending
from tests.durable.values.front_ends import FrontEnds, front_ends
from tests.durable.values.modules import module_of
from tests.durable.values.random_json import DEFINITIONS, Form, Forms, Sample

SEEDS = int(os.environ.get("LH_TEST_SCHEMA_SEEDS", "12"))
SAMPLES = 8
REFUSED = "refused"

Ways = dict[str, Callable[[], str | None] | None]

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
        return shown((await ask(Answer{n}, group="clerks")).values[0])
    return shown(await outside_{n}())
"""


def contract_ways(sender: Sender, n: int, text: str, valid: str | None) -> Ways:
    """Returns functions that send the text and return the id of the run that gets it. `valid` starts other runs."""
    given = f"given-{n}"

    def early_event() -> str:
        sender.post(run := sender.new_id(), f"event-{n}", text)
        return sender.start(f"fetched-{n}", run, way='"event"')

    fetching, correcting = partial(fetched, sender, n), partial(corrected, sender, n, valid)
    return {
        "start": lambda: sender.start(given, value=text),
        "schedule": lambda: sender.schedule(given, starts=True, value=text),
        "event": fetching("event", lambda run: sender.post(run, f"event-{n}", text)),
        "early event": early_event,
        "keyed event": fetching("key", lambda run: sender.post_to_key(run, f"keyed-{n}", text)),
        "answer": fetching("form", lambda run: sender.answer(run, values=f"[{text}]")),
        "task result": fetching("task", lambda _: sender.execute(f"outside-{n}", text)),
        "correction": correcting(lambda run: sender.correct(run, "value", text)),
        "rerun": correcting(lambda run: sender.rerun(run, "value", text), reruns=True),
    }


def program_ways(sender: Sender, ends: FrontEnds, n: int, sample: Sample) -> Ways:
    """Returns those of our client and of webhooks. Python's JSON parser would round a long number."""
    data, client, fetching = json.loads(sample.meant), sender.client, partial(fetched, sender, n)
    return {
        "client start": lambda: client.start(f"given-{n}", inputs={"value": data}).id,
        "client event": fetching("event", lambda run: client.run_by_id(run).send_event(f"event-{n}", data)),
        "webhook start": lambda: ends.deliver(n, "start", sender.new_id(), sample.sent)["run"],
        "webhook event": fetching("key", lambda run: ends.deliver(n, "send", run, sample.sent)),
    }


def strict_ways(sender: Sender, ends: FrontEnds, n: int, sample: Sample, valid: str | None) -> Ways:
    """Returns those that take an unknown field for a typo. They get the value without one."""
    text, meant = (re.sub(r'"added": \[1\], |, "added": \[1\]', "", each) for each in sample)
    data, given, fetching = json.loads(meant), f"given-{n}", partial(fetched, sender, n)
    correcting = partial(corrected, sender, n, valid)

    def task(run: str) -> str:
        return f"{run}/{sender.user_task(run).user_task_guid}"

    def lh_start() -> str:
        return str(ends.lh("runs", "start", given, "--input", ends.file(f'{{"value": {text}}}'))["id"]["id"])

    def lh_rerun(run: str) -> str:
        return str(ends.lh("runs", "rerun", run, "--from", sender.step_of(run), f"--var=value={text}")["id"]["id"])

    answers = f'{{"user": "ann", "answers": {{"values": [{text}]}}}}'
    ways = {
        "client answer": fetching(
            "form", lambda run: sender.client.user_task(task(run)).complete("ann", {"values": [data]})
        ),
        "HTTP start": lambda: ends.post(f"workflows/{given}/runs", f'{{"value": {text}}}')["run"],
        "HTTP event": fetching(
            "event", lambda run: ends.post(f"runs/{run}/events/event-{n}", f'{{"content": {text}}}')
        ),
        "HTTP answer": fetching("form", lambda run: ends.post(f"user-tasks/{task(run)}/complete", answers)),
        "MCP start": lambda: ends.tool(given, value=data)["run"],
        "MCP answer": fetching(
            "form",
            lambda run: ends.tool("answer_user_task", user_task=task(run), answers={"values": [data]}, user="ann"),
        ),
        "lh start": lh_start,
        "lh answer": fetching(
            "form", lambda run: ends.lh("user-tasks", "complete", task(run), "--user=ann", f"--result=values=[{text}]")
        ),
    }
    if text[0] not in "[{":  # the command line has no quotes, so a single value has no type of JSON
        return ways
    return ways | {
        "lh event": fetching("event", lambda run: ends.lh("events", "send", run, f"event-{n}", text)),
        "lh correction": correcting(lambda run: ends.lh("variables", "set", run, "value", text) and None),
        "lh runs rerun": correcting(lh_rerun, reruns=True),
    }


def fetched(sender: Sender, n: int, way: str, send: Callable[[str], object]) -> Callable[[], str]:
    def enter() -> str:
        send(run := sender.start(f"fetched-{n}", way=f'"{way}"'))
        return run

    return enter


def corrected(
    sender: Sender, n: int, valid: str | None, correct: Callable[[str], str | None], reruns: bool = False
) -> Callable[[], str] | None:
    def enter() -> str:
        run = sender.start(f"given-{n}", value=str(valid), waits="true")
        if reruns:
            sender.post(run, "go", "true")
            sender.result(run)
        sender.post(run := correct(run) or run, "go", "true")
        return run

    return enter if valid else None


def outcome(sender: Sender, send: Callable[[], str | None]) -> str:
    try:
        return str(sender.result(str(send())))
    except grpc.RpcError as error:
        is_refusal = error.code() is grpc.StatusCode.INVALID_ARGUMENT and error.details().startswith("Invalid value of")
        return REFUSED if is_refusal else str(error.details())
    except InvalidRequest as error:
        return REFUSED if re.search("value|content", str(error)) else str(error)
    except RunFailed as error:
        return REFUSED if re.search(r"Invalid value of result\b", str(error)) else str(error)


def read_by_pydantic(module: Any, n: int, text: str) -> str:
    annotation = getattr(module, f"Value{n}")
    try:
        return str(module.shown(TypeAdapter(annotation).validate_json(text, strict=None if n % 2 else True)))
    except ValidationError:
        return REFUSED


def draw(n: int) -> tuple[Form, list[str]]:
    """Returns a model for an odd seed, and otherwise a form without models, which Pydantic must read strictly."""
    forms = Forms(n)
    return forms.record(2, is_model=True) if n % 2 else forms.form(2, in_model=False), forms.classes


def differences_of(sender: Sender, ends: FrontEnds, module: Any, n: int, form: Form) -> Iterator[str]:
    drawn = {it: read_by_pydantic(module, n, it.meant) for it in (form.sample() for _ in range(SAMPLES))}
    samples = {read == REFUSED: (sample, read) for sample, read in reversed(drawn.items())}
    valid = samples[False][0].sent if False in samples else None
    for sample, expected in samples.values():
        ways = contract_ways(sender, n, sample.sent, valid) | program_ways(sender, ends, n, sample)
        for name, send in (ways | strict_ways(sender, ends, n, sample, valid)).items():
            got = outcome(sender, send) if send else expected
            if got != expected:
                yield f"seed {n}, {form.annotation}, {name}, {sample.sent}: {got}, not {expected}"


@pytest.mark.parametrize(
    "seeds",
    [
        range(2),
        *(pytest.param(range(at, min(at + 20, SEEDS)), marks=pytest.mark.slow) for at in range(2, SEEDS, 20)),
    ],
    ids=lambda seeds: str(seeds.start),
)
def test_every_entrance_agrees_with_pydantic(
    seeds: range, lh_server_of_session: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-1241, E-1242, E-1243, E-1244, E-1245, E-1246: it refuses the same, and a run sees an equal value."""
    drawn = {n: draw(n) for n in seeds}
    classes = [each for _, own in drawn.values() for each in own]
    workflows = [WORKFLOWS.format(n=n, annotation=form.annotation) for n, (form, _) in drawn.items()]
    module = module_of("\n".join([DEFINITIONS, SHOWN, *classes, *workflows]), tmp_path)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    definitions = [getattr(module, f"{kind}_{n}") for n in seeds for kind in ("given", "fetched")]
    with (
        sending(lh_server_of_session, definitions, [getattr(module, f"outside_{n}") for n in seeds]) as sender,
        front_ends(sender, list(seeds), tmp_path) as ends,
    ):
        differences = [it for n, (form, _) in drawn.items() for it in differences_of(sender, ends, module, n, form)]
    assert not differences, "\n".join([*differences, *classes])
