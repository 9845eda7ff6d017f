"""Workflows that start a scene or send events to it."""

from app import Content, main

from littlehorse.durable import send_event, workflow


@workflow
async def start_scene(run_key: str, content: Content) -> str:
    return await main.with_options(key=run_key).start(content)


@workflow
async def send_to_run(run_id: str, content: Content) -> None:
    await send_event("amended", content, run_id=run_id)


@workflow
async def send_to_key(number: str, content: Content) -> None:
    await send_event("amended", content, key=number)
