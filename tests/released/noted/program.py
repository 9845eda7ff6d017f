"""The workflows whose runs 6cb5db69 has left open. They stand for a user's program, so they are never edited."""

import functools
import os
from collections.abc import Callable
from typing import Any

import backoff
import stamina
import tenacity
from pydantic import validate_call
from sqlalchemy import NullPool, create_engine, select
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from littlehorse.durable import CONTEXT, receive, task, workflow
from littlehorse.worker import WorkerContext
from tests.released.noted import samples

DATABASE_VARIABLE = "SAVED_RUNS_DATABASE"
OUTAGE_VARIABLE = "SAVED_RUNS_OUTAGE"
REGION = os.environ.get("SAVED_RUNS_REGION", "north")


class Table(DeclarativeBase):
    pass


class Account(Table):
    __tablename__ = "account"
    id: Mapped[int] = mapped_column(primary_key=True)
    owner: Mapped[str]


def open_session() -> Session:
    engine = create_engine(f"sqlite:///{os.environ[DATABASE_VARIABLE]}", poolclass=NullPool)
    Table.metadata.create_all(engine)
    return Session(engine)


@task
def produce(group: str) -> list[Any]:
    return samples.GROUPS[group]()


@task
def check(group: str, values: list[Any]) -> list[Any]:
    assert list(map(samples.described, values)) == list(map(samples.described, samples.GROUPS[group]()))
    return values


@workflow
async def with_notes(group: str) -> str:
    held = await produce(group)
    returned = await check(group, held)
    await receive("go")
    await check(group, held)
    await check(group, returned)
    return "intact"


@task
def save(account: Account) -> None:
    with open_session() as session:
        session.add(account)
        session.commit()


@task
def owners_like(prefix: str) -> str:
    with open_session() as session:
        return ",".join(session.scalars(select(Account.owner).where(Account.owner.startswith(prefix))))


@workflow
async def with_receipt(owner: str) -> str:
    account = Account(owner=owner)
    await save(account)
    await receive("go")
    account.owner = f"{owner} Ltd"
    await save(account)
    return await owners_like(owner)


def logged(function: Callable[..., str]) -> Callable[..., str]:
    @functools.wraps(function)
    def wrapper(*args: object, **kwargs: object) -> str:
        return function(*args, **kwargs)

    return wrapper


@task
@logged
def report(text: str, region: str = REGION, copies: int = 1) -> str:
    return f"{text} in {region} x{copies}"


@validate_call
async def validated(attempts: int) -> str:
    return await report(f"{attempts} attempts", copies=2)


@backoff.on_exception(backoff.constant, KeyError, max_tries=2, interval=0)
async def with_backoff(errors: list[Exception], attempts: list[int]) -> str:
    attempts.append(1)
    if errors:
        raise errors.pop()
    return await validated(len(attempts))


@stamina.retry(on=OSError, attempts=2, timeout=None, wait_initial=0, wait_jitter=0)
async def with_stamina(errors: list[Exception], attempts: list[int]) -> str:
    return await with_backoff(errors, attempts)


@tenacity.retry(stop=tenacity.stop_after_attempt(2))
async def with_tenacity(errors: list[Exception], attempts: list[int]) -> str:
    return await with_stamina(errors, attempts)


@workflow
async def with_policies() -> str:
    first = await with_tenacity([KeyError(), OSError(), ValueError()], [])
    await receive("go")
    return f"{first}; {await report(text=REGION)}"


@task(retries=1)
def checkpointed(context: WorkerContext = CONTEXT) -> str:
    def effect(value: object, _: object) -> Any:
        assert OUTAGE_VARIABLE in os.environ, "a checkpoint is repeated"
        return value

    def annotated(checkpoint: object) -> list[Any]:
        return list(effect([(1, 2)], checkpoint))

    def with_hidden_class(checkpoint: object) -> Any:
        return effect(samples.SimpleNamespace(a=1), checkpoint)

    for number, value in enumerate(samples.checkpoint_values()):
        assert repr(context.checkpoint(functools.partial(effect, value), key=number)) == repr(value)
    assert context.checkpoint(annotated) == [(1, 2)]
    context.checkpoint(with_hidden_class)
    if OUTAGE_VARIABLE in os.environ:
        raise ConnectionError("the network is down")
    return "restored"


@workflow
async def with_checkpoints() -> str:
    result = await checkpointed()
    await receive("go")
    return result
