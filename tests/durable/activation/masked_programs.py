"""Workflows with a masked input. Each passes "hidden" or "shown" to `look`, with a value that must be so.

Those in `RELEASED` also ran before workflows were resumed, with the same masks.
"""

import asyncio
import contextlib
import functools
import heapq
import json
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, replace

from littlehorse.durable import ask, emit, on, task, until, workflow

SECRET = "sesame9"
"""Shorter than the texts that a run recognises anywhere."""


@dataclass
class Order:
    id: str
    card: str = ""

    @classmethod
    def of(cls, id: str) -> "Order":
        return cls(id)

    def label(self) -> str:
        return f"order {self.id}"


class Refused(Exception):
    pass


@task(reveals=True)
async def look(expected: str, value: str) -> str:
    return "seen"


@task(masked="return")
async def token() -> str:
    return SECRET


@task(reveals=True)
async def refuse(value: str) -> None:
    raise Refused("no")


@task(reveals=True)
async def refuse_key(key: bytes) -> None:
    error = Refused("no key")
    vars(error)["key"] = key
    raise error


def shout(text: str) -> str:
    return text.upper()


def brand(card: str) -> str:
    return "visa" if card.startswith("4") else "other"


async def pass_on(expected: str, value: str) -> str:
    await look(expected, value)
    return value


@workflow
async def echo(text: str, expected: str) -> str:
    await look(expected, text)
    return text


@workflow(masked="secret")
async def expressions(secret: str, plain: str) -> str:
    hidden_upper, shown_upper = shout(secret), shout(plain)
    await look("hidden", hidden_upper)
    await look("shown", shown_upper)
    await look("hidden", f"{plain} {secret[:4]}")
    await look("hidden", str(len(secret) + 1))
    await look("hidden", plain.replace("p", secret))
    await look("hidden", json.dumps({"a": [secret]}))
    shown_result = await look("hidden", secret)
    await look("shown", shown_result + plain)
    if secret.startswith("s"):
        await look("shown", plain)
    await look("hidden", brand(secret))
    if plain == "other":
        return hidden_upper
    return shown_result


@workflow(masked="secret")
async def containers(secret: str, plain: str) -> list[str]:
    hidden_items, shown_items = [plain], [plain]
    hidden_items.append(secret)
    hidden_table = {"a": plain}
    hidden_table["b"] = secret
    hidden_text = plain
    hidden_text += secret
    shown_order = Order(plain)
    hidden_order = replace(shown_order, card=secret)
    for hidden_item in hidden_items:
        await look("hidden", hidden_item)
    await look("hidden", str([shout(each) for each in hidden_table.values()]))
    await look("hidden", hidden_order.card + hidden_text)
    await look("shown", shown_order.label())
    await look("shown", str(sorted(shown_items)))
    return hidden_items


@workflow(masked="secret")
async def calls(secret: str, plain: str) -> str:
    hidden_first = await pass_on("hidden", secret)
    shown_second = await pass_on("shown", plain)
    hidden_child = await echo(hidden_first, "hidden")
    shown_child = await echo(shown_second, "shown")
    await asyncio.gather(look("hidden", hidden_child), look("shown", shown_child))
    return shown_child


@workflow(masked="hidden_local")
async def sources(secret: str, plain: str) -> str:
    hidden_local = "a constant"
    await look("hidden", hidden_local * 2)
    hidden_token = await token()
    await look("hidden", hidden_token.title())
    await look("shown", plain)
    return plain


@task(masked="return")
async def tokens() -> list[str]:
    return [SECRET, SECRET]


@workflow
async def loops(secret: str, plain: str) -> str:
    for hidden_token in await tokens():
        await look("hidden", hidden_token)
        await look("hidden", hidden_token.title())
    await look("shown", plain.title())
    return plain


@workflow(masked="secret")
async def handlers(secret: str, plain: str) -> str:
    try:
        await refuse(secret.strip())
    except Refused as error:
        await look("shown", str(error))
    try:
        int(secret)
    except ValueError as other:
        await look("hidden", str(other))
    return plain


@workflow(masked="secret")
async def failing(secret: str, plain: str) -> int:
    await look("hidden", secret.upper())
    if plain == "raise":
        raise Refused(f"not {secret}")
    if plain == "library":
        return int(secret)
    if plain == "cause":
        try:
            int(secret)
        except ValueError as error:
            raise Refused("no number") from error
    if plain == "task":
        await refuse(secret)
    if plain == "bytes":
        await refuse_key(secret.encode())
    raise Refused(f"not {plain}")


class Session:
    def __init__(self, user: str) -> None:
        self.user, self.tokens = user, []

    def keep(self, text: str) -> None:
        self.tokens.append(text)

    @property
    def latest(self) -> str:
        return self.tokens[-1]

    async def __aenter__(self) -> "Session":
        await look("shown", self.user)
        return self

    async def __aexit__(self, *_: object) -> None:
        await look("hidden", self.latest)


@workflow(masked="secret")
async def classes(secret: str, plain: str) -> str:
    hidden_session = Session(plain)
    async with hidden_session:
        hidden_session.keep(secret)
    await look("hidden", Order.of(secret).id)
    hidden_outer = {"inner": (hidden_inner := [])}
    hidden_outer["inner"].append(secret)
    await look("hidden", str(hidden_inner))
    return plain


def letters(text: str) -> Iterator[str]:
    yield from text


@contextlib.asynccontextmanager
async def opened(text: str) -> AsyncIterator[str]:
    yield text[::-1]


STEPS = {"pass": pass_on}


@workflow(masked="secret")
async def closures(secret: str, plain: str) -> str:
    hidden_queue, shown_queue, hidden_heap, hidden_last = asyncio.Queue(), asyncio.Queue(), [], ""

    async def produce() -> None:
        nonlocal hidden_last
        await hidden_queue.put(secret)
        await shown_queue.put(plain)
        hidden_last = secret

    await asyncio.create_task(produce())
    await look("hidden", await hidden_queue.get())
    await look("shown", await shown_queue.get())
    await look("hidden", hidden_last)
    await look("hidden", str(list(letters(secret))))
    await look("shown", str(list(letters(plain))))
    heapq.heappush(hidden_heap, secret)
    await look("hidden", str(hidden_heap))
    await look("hidden", str(list(map(lambda each: each + secret, [plain]))))  # noqa: C417
    await functools.partial(look, "hidden")(secret)
    await STEPS["pass"]("hidden", secret)
    async with opened(secret) as hidden_text:
        await look("hidden", hidden_text)
    match {"key": secret}:
        case {"key": hidden_key}:
            await look("hidden", hidden_key)
    return plain


@workflow(masked="secret")
async def logging_handler(secret: str, plain: str) -> str:
    @on("poke")
    async def poke() -> None:
        nonlocal plain
        plain = "poked"
        int(secret)

    await until(lambda: plain == "poked")
    return plain


@workflow(masked="secret")
async def announcing(secret: str, plain: str) -> None:
    await emit("first", plain)
    await emit("second", shout(secret) + await token())


@workflow(masked="code")
async def delegating() -> None:
    code = await echo("text", "shown")
    await look("hidden", code)


@dataclass
class Verdict:
    pin: str
    reason: str


@workflow(masked="hidden_pin")
async def deciding() -> str:
    hidden_form = await ask(Verdict, group="clerks")
    hidden_pin = hidden_form.pin
    await look("hidden", hidden_pin)
    await look("hidden", str(hidden_form))
    return hidden_form.reason


async def repeat(text: str) -> str:
    return text


async def count_addresses(size: int) -> int:
    found = [{"email": f"ann{0}@example.com", "number": number} for number in range(size)]
    await look("shown", "nothing")
    return len(found)


@workflow
async def remembering(size: int) -> int:
    return await count_addresses(size)


MEMORY: list[str] = []


def remember(text: str) -> None:
    MEMORY.append(text)


def recall() -> str:
    return f"it was {MEMORY.pop()}"


@workflow(masked="secret")
async def through_the_worker(secret: str, plain: str) -> str:
    remember(secret)
    await look("hidden", recall())
    return plain


RELEASED = [expressions, containers, calls, sources, loops, handlers]
