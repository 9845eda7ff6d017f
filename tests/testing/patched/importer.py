"""Uses a task under another name."""

from littlehorse.durable import workflow
from tests.testing.patched.bank import debit as take_money


@workflow
async def checkout() -> str:
    return await take_money(5)
