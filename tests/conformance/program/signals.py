"""The event with which the test lets a run continue. It has no type, so it must arrive as plain data."""

from littlehorse.durable import receive


async def proceed() -> None:
    signal = await receive("proceed")
    if signal != {"is_blocked": False}:
        raise ValueError(f"the signal has arrived as {signal!r}")
