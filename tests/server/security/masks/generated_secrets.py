"""Generates workflows in which a secret travels from a *source* through some *hops* to a *sink*.

Each hop cuts off the last character, so that no search for the original text can hide the secret. Only a mask that
follows the value can. No marker is a constant of a program, because the source is readable.
"""

from __future__ import annotations

import random
from dataclasses import dataclass

MARKER = "zq7k"
SECRET = f"{MARKER}-{'0123456789' * 2}"
SECRET_VARIABLE = "BANK_API_KEY"


@dataclass(frozen=True)
class Source:
    """The parameters and the masks of a workflow, and the statement that gives `value` the secret."""

    statement: str
    parameters: str = ""
    masked: tuple[str, ...] = ()
    input: object = None


SOURCES = {
    "masked input": Source("value = given", "given: str", ("given",), SECRET),
    "masked field": Source("value = await card_of(given)", "given: Order", ("given.card",), {"card": SECRET}),
    "secret type": Source("value = await pin_of(given)", "given: Unlock", input={"pin": SECRET}),
    "masked result": Source("value = await load_secret()"),
    "masked variable": Source("value = await fetch()", masked=("value",)),
    "environment of the workflow": Source(f"value = 'Bearer ' + os.environ['{SECRET_VARIABLE}']"),
    "environment of a task": Source("value = await header()"),
    "excluded field": Source("value = (await load_user()).password_hash"),
    "private attribute": Source("value = (await load_user())._token"),
    "answer": Source("value = await pin_of(await ask(Unlock, group='finance'))"),
}

HOPS = {
    "task": "value = await cut(value)",
    "retried task": "value = await cut_after_a_failure(value)",
    "gather": "value, _ = await asyncio.gather(cut(value), remember(value))",
    "child": "value = await cut_in_child(value)",
    "agent": "value = await assistant(value)",
    "business exception": "try:\n    await decline(value)\nexcept LHTaskException as error:\n    value = error.content",
    "error": "try:\n    await fail(value)\nexcept Refused as error:\n    value = error.rest",
}

SINKS = {
    "result": "return value",
    "failure": "await fail(value)",
    "business failure": "await decline(value)",
    "failure of an agent": "await failing_assistant(value)",
    "event": "await announce(value)",
    "notes": "await review(value)",
    "reply": "await answer_requests(value)",
    "event for another run": "await forward(value, await listen.start())",
    "job": "await start_job(value)",
}
"""A deployment refuses an event or notes that it knows to be masked, so children get the secret for these."""

_START = f'''
import asyncio
import logging
import os
from dataclasses import dataclass

from pydantic import BaseModel, Field, PrivateAttr, SecretStr

from littlehorse.agents import DurableLoop, Loop
from littlehorse.client import AsyncClient
from littlehorse.durable import (
    CONTEXT, Backoff, application, ask, emit, on_request, receive, send_event, task, until, workflow,
)
from littlehorse.exceptions import LHTaskException
from littlehorse.worker import WorkerContext

application("buying")
log = logging.getLogger(__name__)

@dataclass
class Order:
    card: str
    city: str = "Berlin"

@dataclass
class Unlock:
    pin: SecretStr

@dataclass
class Approval:
    approved: bool

class User(BaseModel):
    password_hash: str = Field(default="", exclude=True)
    _token: str = PrivateAttr(default="")

class Refused(Exception):
    def __init__(self, rest):
        super().__init__(f"{{rest}} is refused")
        self.rest = rest

def secret():
    """Returns a text that differs from the secret of the environment."""
    return os.environ["{SECRET_VARIABLE}"].replace("-", "+")

@task
async def card_of(order: Order) -> str:
    return order.card[:-1]

@task
async def pin_of(form: Unlock) -> str:
    return form.pin.get_secret_value()[:-1]

@task(masked="return")
async def load_secret() -> str:
    return secret()

@task
async def fetch() -> str:
    return secret()

@task
async def header() -> str:
    log.warning("calling with %s", os.environ["{SECRET_VARIABLE}"])
    return "Bearer " + os.environ["{SECRET_VARIABLE}"]

@task
async def load_user() -> User:
    user = User(password_hash=secret())
    user._token = secret()
    return user

@task
async def cut(text: str) -> str:
    return text[:-1]

@task(retries=1, backoff=Backoff(0.01))
async def cut_after_a_failure(text: str, context: WorkerContext = CONTEXT) -> str:
    def step(checkpoint):
        checkpoint.log(text[:-1])
        return text[:-1]

    rest = await context.execute_and_checkpoint(step)
    log.warning("trying %s", rest)
    context.stream(rest)
    if context.attempt_number == 0:
        raise ConnectionError(f"{{rest}} was refused")
    return rest

@task
async def remember(text: str, context: WorkerContext = CONTEXT) -> None:
    await context.execute_and_checkpoint(lambda _: text[:-1])

@task(retries=0)
async def decline(text: str) -> None:
    raise LHTaskException("declined", f"not {{text[:-1]}}", text[:-1])

@task(retries=0)
async def fail(text: str) -> None:
    raise Refused(text[:-1])

@task(masked="text")
async def cut_as_job(text: str) -> str:
    return text[:-1]

@task
async def start_job(text: str) -> None:
    async with AsyncClient() as client:
        await (await client.run_task(cut_as_job, text)).wait()

@task(reveals=True)
async def is_intact(text: str) -> bool:
    return secret()[:4] in text

async def assist(loop: Loop, prompt: str) -> str:
    said = await loop.model(prompt, lambda: prompt[:-1])
    loop.stream(said)
    await loop.approve("look-up", {{"text": prompt}})
    return await loop.tool("look-up", {{"text": said}}, lambda: said[:-1])

async def give_up(loop: Loop, prompt: str) -> str:
    raise Refused(await loop.model(prompt, lambda: prompt[:-1]))

assistant = DurableLoop(assist, approvers="finance")
failing_assistant = DurableLoop(give_up)

@workflow
async def cut_in_child(text: str) -> str:
    return await cut(text)

@workflow
async def announce(text: str) -> None:
    await emit("announced", text[:-1])

@workflow
async def review(text: str) -> None:
    await ask(Approval, group="finance", notes=f"Is {{text[:-1]}} right?")

@workflow
async def answer_requests(text: str) -> None:
    asked = []

    @on_request("secret")
    def reply() -> str:
        asked.append(True)
        return text[:-1]

    await until(lambda: bool(asked))

@workflow
async def listen() -> None:
    text = await cut(await receive("forwarded", str))
    await emit("intact", await is_intact(text))

@workflow
async def forward(text: str, run_id: str) -> None:
    await send_event("forwarded", text[:-1], run_id=run_id)
'''

_PROGRAM = """
@workflow(masked={masked})
async def {name}({parameters}) -> str | None:
    {body}
"""


@dataclass(frozen=True)
class Program:
    """A workflow, which emits the event `intact` with True before its sink."""

    name: str
    source: str
    hops: tuple[str, ...]
    sink: str

    @property
    def inputs(self) -> dict[str, object]:
        """The inputs of its run."""
        given = SOURCES[self.source].input
        return {} if given is None else {"given": given}

    @property
    def text(self) -> str:
        """Its definition."""
        source = SOURCES[self.source]
        steps = [source.statement, *map(HOPS.get, self.hops), "await emit('intact', await is_intact(value))"]
        body = "\n".join([*map(str, steps), SINKS[self.sink]]).replace("\n", "\n    ")
        return _PROGRAM.format(masked=list(source.masked), name=self.name, parameters=source.parameters, body=body)


def program(seed: int) -> Program:
    """Returns a workflow. Consecutive seeds go through all sources, first hops and sinks."""
    source, hop, sink = (list(table)[seed % len(table)] for table in (SOURCES, HOPS, SINKS))
    chance = random.Random(seed)
    return Program(f"purchase{seed}", source, (hop, *chance.choices(list(HOPS), k=chance.randrange(2))), sink)


def module_text(programs: list[Program]) -> str:
    """Returns the source of a module with these workflows."""
    return _START + "".join(each.text for each in programs)
