"""A workflow with a marker in each kind of secret. No marker is a constant, because the source is readable."""

import logging
import os
from dataclasses import dataclass
from urllib.parse import urlsplit

from pydantic import BaseModel, Field, PrivateAttr, SecretStr

from littlehorse.durable import Backoff, ask, emit, task, workflow
from littlehorse.worker import WorkerContext

MARKER = "zq7"
"""Begins every secret."""

log = logging.getLogger(__name__)


def marked(kind: str) -> str:
    return f"{chr(122)}q7-{kind}-0123456789"


class User(BaseModel):
    name: str
    password_hash: str = Field(default="", exclude=True)
    _token: str = PrivateAttr(default="")


@dataclass
class Unlock:
    pin: SecretStr


@task
async def load(name: str) -> User:
    user = User(name=name, password_hash=marked("excluded"))
    user._token = marked("private")
    return user


@task(retries=1, backoff=Backoff(0.01))
async def password_of(address: str, context: WorkerContext) -> str:
    password = await context.execute_and_checkpoint(lambda _: urlsplit(address).password or "")
    log.warning("trying %s", password)
    if context.attempt_number == 0:
        raise ConnectionError(f"{password} was refused")
    return password


@task
async def repeat(text: str) -> str:
    return text


@task(reveals=True)
async def length(text: str) -> int:
    return len(text)


@task
async def call_bank() -> None:
    log.warning("calling with %s", os.environ["BANK_API_KEY"])
    raise ConnectionError(f"no answer from /pay?key={os.environ['BANK_API_KEY']}")


@task
async def require_markers(user: User, header: str, region: str) -> None:
    assert (user.password_hash, user._token) == (marked("excluded"), marked("private"))
    assert header == f"Bearer {marked('key')}"


@workflow
async def measure(text: str) -> int:
    return await length(text)


@workflow(masked="address")
async def everything(address: str) -> str:
    password = await repeat(await password_of(address))
    await emit("measured", await length(password))
    await measure(password)
    user = await load("ada")
    header = f"Bearer {os.environ['BANK_API_KEY']}"
    token = user._token  # noqa: F841  # readers see the variables
    region = os.environ["BANK_REGION"]
    await require_markers(user, header, region)
    try:
        await call_bank()
    except ConnectionError as error:
        log.warning("the bank is away: %s", error)
    await ask(Unlock, group="clerks")
    return f"{user.name} in {region}"


@workflow
async def name_of(name: str) -> str:
    user = await load(name)
    return user.name


@workflow
async def user_of(name: str) -> User:
    return await load(name)


@workflow(masked="card")
async def unaware(card: str) -> str:
    return await repeat(card)
