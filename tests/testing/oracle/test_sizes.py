"""A world refuses the same large values as a server (09/E-4421)."""

from collections.abc import Callable

from littlehorse.client import Client, RunFailed
from littlehorse.client.errors import ClientError
from littlehorse.durable import emit, receive, task, workflow
from littlehorse.testing import Server, World

LARGE = (3 << 20) + 1_000


@task
async def produce(size: int) -> str:
    return "x" * size


@task
async def consume(first: str, second: str) -> None: ...


@workflow
async def takes(text: str) -> None: ...


@workflow
async def passes(place: str, size: int) -> str:
    try:
        if place == "result":
            await produce(size)
        elif place == "argument":
            await consume("x" * size, "")
        elif place == "arguments":
            await consume("x" * size, "y" * size)
        elif place == "child":
            await takes("x" * size)
        elif place == "emit":
            await emit("done", "x" * size)
        elif place == "event":
            await receive("go", str)
        else:
            return "x" * size
    except Exception as error:
        return type(error).__name__
    return ""


def ending_of(action: Callable[..., object], *arguments: object) -> str:
    try:
        return str(action(*arguments))[:20]
    except RunFailed as failed:
        return failed.status
    except ClientError:
        return "refused"


def endings_in(host: World | Client) -> dict[str, str]:
    sizes = dict.fromkeys(("result", "argument", "child", "emit", "return"), LARGE) | {"arguments": 2 << 20}
    endings = {place: ending_of(host.start(passes, place, size).result) for place, size in sizes.items()}
    endings["smaller result"] = ending_of(host.start(passes, "result", LARGE - 2_000).result)
    endings["input"] = ending_of(host.start, takes, "x" * LARGE)
    endings["event"] = ending_of(host.start(passes, "event", 0).send_event, "go", "x" * LARGE)
    return endings


def test_large_values_end_alike(lh_server: Server, world: World) -> None:
    world.allow(produce, consume)
    with lh_server.workers(passes), Client() as client:
        expected = endings_in(client)
    assert expected["result"] != expected["smaller result"]
    assert endings_in(world) == expected
