"""Workflows with settings, services, spelled calls and tapes. They stand for a user's program, so never edit them."""

import asyncio
import functools
import os
import random
import time
import uuid
from collections.abc import Callable

import tenacity
from pydantic import BaseModel, SecretStr

from littlehorse.durable import ask, receive, shielded, task, workflow

REGION = os.environ.get("SAVED_RUNS_REGION", "north")
ATTEMPTS = int(os.environ.get("SAVED_RUNS_ATTEMPTS", "3"))

BOOKINGS: list[str] = []


@task
async def book(text: str) -> str:
    BOOKINGS.append(text)
    return text


def with_tenant(function: Callable[..., str]) -> Callable[..., str]:
    @functools.wraps(function)
    def wrapper(*args: object, tenant: str = "none", **kwargs: object) -> str:
        return f"{tenant} {len(args)} {list(kwargs)} {function(*args, **kwargs)}"

    return wrapper


@task
@with_tenant
def label(key: str, *extras: int, region: str = REGION, **tags: int) -> str:
    BOOKINGS.append(key)
    return f"{extras} {region} {tags}"


@workflow
async def with_spelling(key: str) -> str:
    first = await label(key, 1, 2, z=3, a=4, tenant="acme")
    await receive("go")
    return f"{first}; {await label(key=key)}"


@workflow
async def with_setting(key: str, region: str = REGION) -> str:
    await book(key)
    await receive("go")
    await book(key)
    return f"{region} {REGION}"


class Bank:
    def __init__(self, name: str) -> None:
        self.name = name

    async def pay(self, key: str) -> str:
        await book(key)
        await receive("go")
        await book(key)
        return f"paid at {self.name}"


bank = Bank(REGION)
BANKS = {"all": [Bank("central"), Bank(REGION)]}
pay_abroad = functools.partial(Bank.pay, Bank(REGION.upper()))


@workflow
async def with_service(key: str) -> str:
    return await bank.pay(key)


@workflow
async def with_listed_services(key: str) -> str:
    results = []
    for each in BANKS["all"]:
        results.append(each.name if results else await each.pay(key))
    return ", ".join(results)


@workflow
async def with_partial(key: str) -> str:
    return await pay_abroad(key)


@tenacity.retry(stop=tenacity.stop_after_attempt(ATTEMPTS), reraise=True)
async def insist_on(key: str, attempts: list[int]) -> None:
    attempts.append(1)
    if len(attempts) == 2:
        await book(key)
        await receive("go")
    raise KeyError(key)


@workflow
async def with_policy(key: str) -> str:
    attempts: list[int] = []
    try:
        await insist_on(key, attempts)
    except KeyError:
        await book(key)
    return f"{len(attempts)} attempts"


@workflow
async def with_shield(key: str) -> str:
    async def transfer() -> None:
        with shielded():
            await book(key)
            await receive("go")
            await book(key)
        await receive("never")

    transferring = asyncio.create_task(transfer())
    await asyncio.sleep(0)
    transferring.cancel()
    await asyncio.wait([transferring])
    return f"cancelled: {transferring.cancelled()}"


class Login(BaseModel):
    pin: SecretStr


@workflow
async def with_secret_answer() -> None:
    login = await ask(Login, group=REGION)
    await book(f"pin {login.pin.get_secret_value()}")


@workflow(name="with-tape")
async def with_tape() -> str:
    token = await book(f"token {uuid.uuid4()} {random.random()} {time.time()}")
    shares = 0
    await book("after the token")
    return f"{token} {12 // shares}"


@workflow(name="with-tape")
async def with_tape_corrected() -> str:
    token = await book(f"token {uuid.uuid4()} {random.random()} {time.time()}")
    shares = 4
    await book("after the token")
    return f"{token} {12 // shares}"
