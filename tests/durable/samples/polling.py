"""Asks a service for an export at intervals, in a child run, and gives up after ten attempts."""

import asyncio

from littlehorse.durable import task, workflow
from tests.durable.samples.effects import EFFECTS


@task(timeout=4)
async def download(export: str) -> str:
    EFFECTS.append(f"asked for {export}")
    if export == "lost" or len(EFFECTS) < 3:
        raise ConnectionError("not ready")
    return f"{export}.csv"


@workflow
async def poll_export(export: str) -> str:
    for _ in range(10):
        try:
            return await download(export)
        except ConnectionError:
            await asyncio.sleep(5)
    raise TimeoutError(f"{export} never became ready")


@workflow
async def fetch_export(export: str) -> str:
    return await poll_export(export)
