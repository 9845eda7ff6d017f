"""Workflows about values and expressions. Each one is compared with CPython."""

import copy
import dataclasses
import json
import math
from datetime import UTC, date, datetime, timedelta
from decimal import ROUND_HALF_UP, Decimal
from typing import Any
from zoneinfo import ZoneInfo

from littlehorse.durable import workflow
from tests.durable.compiler.shop import (
    PRICES,
    Account,
    Address,
    Box,
    Level,
    Point,
    Price,
    Size,
    Stage,
    box,
    check,
    containers,
    document,
    either,
    fill,
    join,
    log,
    next_year,
    payment,
    totals,
)


@workflow
async def texts(lane: str) -> str:
    b = await box()
    word = "Z😀é" + b.tags[0]
    await log(
        lane, f"{b.n} {b.x} {b.x / 3} {b.x * 1e16} {b.n > 1} {b.note} it's {{}} {b.n:,} {b.x:>{b.n % 9}.2f} {b!r}"
    )
    await log(
        lane, f"{len(word)} {word[1]} {word[-2:]} {word[::-1]} {word < 'a'} {word[1] > chr(0xFFFD)} {'é' in word}"
    )
    return ", ".join(tag.upper() for tag in b.tags) + "%s|%5.1f" % (word, b.x) + await join(b.tags)  # noqa: UP031


@workflow
async def numbers_keep_their_class(lane: str) -> float:
    total = 0
    for part in (0, True, 0.5):
        total += part
        await log(lane, f"{total} {part} {max(total, 1)} {Box(1, total).x}")
    return total + 2 ** await check(1) + 2 ** -(await check(1)) + math.floor(total)


@workflow
async def variables_change_their_type(lane: str) -> str:
    value: Any = await check(1)
    for step in range(4):
        await log(lane, repr(value))
        value = Decimal(value) if step == 0 else (value, [Size.SMALL]) if step == 1 else {(1, 2): value}
    return str(value)


@workflow
async def lists(lane: str) -> list[int]:
    numbers = [await check(n) for n in (9, 1, 7)]
    numbers += (5, 4)
    numbers[-1] *= 3
    numbers[0], numbers[1] = numbers[1], numbers[0]
    first, *middle, last = numbers
    numbers.insert(1, numbers.pop(2))
    numbers.sort(key=lambda n: -n % 7)
    del numbers[:1]
    fill(numbers, 2)
    await log(
        lane, f"{first} {middle} {last} {sum(numbers)} {min(numbers, key=abs)} {5 in numbers} {3 in range(first)}"
    )
    return [a * b for a in numbers if a for b in range(a % 3)]


@workflow
async def dicts_and_sets(lane: str) -> dict[str, list[int]]:
    groups: dict[str, list[int]] = {}
    seen = set()
    for at, word in enumerate(["tea", "cake", "tea"], 1):
        groups.setdefault(word, []).append(at * PRICES[word])
        seen.add(word)
    groups["cake"].append(groups.get("none", [7])[0])
    sizes = {size: len(seen) for size in Size}
    sizes[Size.SMALL] += 1
    amounts = await totals()
    await log(lane, f"{sorted(seen | {'x'})} {sizes} {amounts[2] + sum(amounts.values())} {[k + 1 for k in amounts]}")
    return {**groups, "all": [n for each in groups.values() for n in each]}


@workflow
async def enumerate_takes_one_item_at_a_time(lane: str) -> None:
    """The last item would raise. The iterable is evaluated before the start."""
    ns = [1, 0]
    for at, n in enumerate((6 // n for n in ns), 1):
        await log(lane, f"{at} {n}")
        break
    for at, n in enumerate((6 // n for n in [len(ns), *ns]), ns.pop(0)):
        await log(lane, f"{at} {n}")
        if at == 2:
            break
    for at, pair in enumerate(enumerate(map(int, ["7", "x"]), start=len(ns)), start=ns.pop()):
        await log(lane, f"{at} {pair}")


@workflow
async def nested_containers(lane: str) -> str:
    grid = []
    for n in range(2):
        row = [n]
        row.append(n + 1)
        grid.append(row)
    await log(lane, str(grid == [[0, 1.0], [True, 2]]))
    return await containers({date(2024, 2, 29): [0.5]}, {"b", lane[:0]}, grid, lane[:0].encode() + b"\xff")


@workflow
async def records(lane: str) -> Box:
    b = await box()
    twin = copy.deepcopy(b)
    twin.tags.append("c")
    b.n += b.tag("d")
    point = Point(b.n % 5)
    x, y = point
    address = Address(city="Bern", zip=3000)
    await log(lane, f"{b} {twin.label('#')} {b == twin} {Box.empty()} {point} {x + point.y + y} {address['zip'] + 1}")
    await log(lane, str(dataclasses.asdict(twin)))
    return dataclasses.replace(b, note=str(await payment("card")))


@workflow
async def models(lane: str) -> Account:
    account = Account(owner="ada", balance=await check(1))
    account.balance += 5
    account.boxes.append(2)
    try:
        Account(owner="bob", balance=-account.balance)
    except ValueError as error:
        await log(lane, type(error).__name__)
    await log(lane, f"{account.model_dump()} {account.model_dump_json()}")
    return account.model_copy(update={"owner": "eve"})


@workflow
async def enums(lane: str) -> Size:
    for level in Level:
        size = Size.LARGE if level else Size("s")
        stage = Stage.PAID if size is Size.LARGE else Stage.NEW
        await log(lane, f"{level} {level + 1} {size} {size.name} {size.value} {size.litres} {stage} {stage == 'new'}")
    return Size[size.name]


@workflow
async def money_and_dates(lane: str) -> Price:
    amount = (Decimal("19.99") * await check(1) / 3).quantize(Decimal("0.01"), rounding=ROUND_HALF_UP)
    moment = await next_year(datetime(2023, 3, 30, 12, tzinfo=UTC))
    local = moment.astimezone(ZoneInfo("Europe/Berlin")) + timedelta(days=1)
    naive = datetime.combine(moment.date(), moment.time())
    await log(lane, f"{amount} {not amount - amount} {moment} {local.isoformat()} {naive} {(local - moment).days}")
    try:
        Price(-amount, moment.date())
    except ValueError as error:
        await log(lane, str(error))
    return Price(amount, moment.date() + timedelta(weeks=moment.month))


@workflow
async def untyped_data(lane: str) -> dict[str, Any]:
    data = await document()
    data["scores"].append(len(data["name"]))
    name = data["name"]
    data["id"] += 1
    await log(lane, f"{name.upper()} {data['owner']['city'] + '!'} {data.get('gone', 1)} {data['scores'][1] * 2 > 4}")
    for key, value in data["owner"].items():
        await log(lane, f"{key}={value} {json.loads(json.dumps(data)) == data} {await either(await either(key))}")
    try:
        data["name"] + data["id"]
    except TypeError as error:
        await log(lane, str(error))
    return data


@workflow
async def untyped_numbers_are_no_containers(lane: str) -> str:
    data = await document()
    total = data["id"]
    total -= total + total
    total &= total or data["id"]
    first = json.loads("3")
    first += max(0, first)
    first += min(first, 2.5) if first else round(first)
    match data:
        case {"id": int(count), "name": str(name)}:
            count += max(count, count)
            count *= 2
            name += name
            await log(lane, f"{count} {name}")
    return f"{total} {first} {data}"


@workflow
async def defaults(lane: str, count: int = 3, size: Size = Size.LARGE, note: str | None = None) -> str:
    count = count / 2
    return f"{count} {size} {note or 'none'}"
