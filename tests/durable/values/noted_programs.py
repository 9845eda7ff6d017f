"""Workflows whose values need type notes."""

import asyncio
import threading
from datetime import datetime
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

from pydantic import BaseModel, SecretStr

from littlehorse.durable import emit, external_task, on_request, receive, send_event, task, workflow

BERLIN = datetime(2027, 7, 1, 9, tzinfo=ZoneInfo("Europe/Berlin"))

calls: list[Any] = []
"""What the tasks have been given."""


class Patch(BaseModel):
    name: str = ""
    email: str = ""


class Login(BaseModel):
    user: str
    password: SecretStr


@task
async def zone_of(moment: datetime) -> str:
    return str(moment.tzinfo)


@task
async def appointment() -> datetime:
    return BERLIN


@task
async def update(patch: Patch) -> list[str]:
    return list(patch.model_dump(exclude_unset=True))


@task
async def new_patch() -> Patch:
    return Patch(email="a@example.com")


@workflow
async def straight() -> str:
    moment = await appointment()
    return await zone_of(moment)


@task
async def quote() -> dict[str, Any]:
    return {"price": Decimal("1.10")}


@task
async def describe(data: dict[str, Any]) -> str:
    return repr(data)


@workflow
async def quoted() -> str:
    """The server takes each step without a worker."""
    data = await quote()
    return await describe(data)


@task
async def describe_part(part: Any) -> str:
    return repr(part)


@workflow
async def quoted_in_part() -> str:
    data = await quote()
    return await describe_part(data["price"])


@workflow
async def patched(patch: Patch) -> list[str]:
    return await update(patch)


@workflow
async def patched_later() -> list[str]:
    """A worker writes the Variable that a shortcut then passes on."""
    patch = await new_patch()
    patch.name = patch.email.title()
    patch.model_fields_set.discard("email")
    await zone_of(BERLIN)
    return await update(patch)


@workflow
async def zone_later(moment: datetime) -> str:
    await receive("go")
    return await zone_of(moment)


@workflow
async def conversation() -> dict[str, Any]:
    @on_request("echo")
    def echo(given: dict[str, Any]) -> dict[str, Any]:
        return given

    moment = await receive("moved", datetime)
    await emit("seen", {"at": moment})
    return {"at": moment, "patch": (await receive("patch.sent", Patch)).model_dump(exclude_unset=True)}


@workflow
async def forwarding(run_id: str) -> None:
    await send_event("moved", BERLIN, run_id=run_id)


@workflow
async def renewed(is_first: bool) -> str:
    if is_first:
        await receive("go")
        renewed.continue_as_new(False)
    return str((await receive("moved", datetime)).tzinfo)


@task
async def read_login(user: str) -> Login:
    return Login(user=user, password=SecretStr(f"password-of-{user}"))


@task
async def log_in(login: Login) -> int:
    calls.append(login.password.get_secret_value())
    return 1


@workflow
async def with_secrets(user: str, token: SecretStr) -> Login:
    login = await read_login(user)
    await log_in(login)
    await log_in(Login(user=user, password=token))
    return login


@task
async def remember(text: str) -> None:
    calls.append(text)


@workflow(masked="moment")
async def with_mask(moment: datetime) -> None:
    await remember(await zone_of(moment))


@external_task
async def foreign(moment: datetime, data: dict[str, Any]) -> str:
    raise NotImplementedError


@workflow
async def with_foreign() -> str:
    return await foreign(await appointment(), {"price": Decimal("1.10")})


@task
async def pay(order: int) -> dict[str, Any]:
    calls.append(order)
    return {"receipt": f"r-{order}", "lock": threading.Lock()}


@workflow
async def paying(orders: list[int]) -> list[dict[str, Any]]:
    return list(await asyncio.gather(*(pay(order) for order in orders)))


@task
async def count() -> int:
    raise ConnectionError


@workflow
async def counting() -> int:
    return await count()


@workflow
async def counting_parent() -> int:
    return await counting() + 1


@task(masked="card")
async def store_card(card: str) -> None:
    calls.append(card)


@workflow(masked="new_card")
async def subscription() -> None:
    @on_request("change_card")
    async def change_card(new_card: str) -> None:
        await store_card(new_card)

    await receive("cancel")
