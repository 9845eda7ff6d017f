"""Collects a welcome for each guest that an event announces, until another event closes the list."""

from littlehorse.durable import on, until, workflow


@workflow
async def guest_list() -> list[str]:
    welcomes: list[str] = []
    is_closed = False

    @on("guest-arrived")
    def welcome(guest: str) -> None:
        welcomes.append(f"Welcome, {guest}")

    @on("doors-closed")
    def close() -> None:
        nonlocal is_closed
        is_closed = True

    await until(lambda: is_closed)
    return welcomes
