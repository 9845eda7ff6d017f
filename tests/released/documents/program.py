"""The program of the saved documents. Do not edit it: it stands for a user's program during an upgrade."""

from decimal import Decimal

from pydantic import BaseModel

from littlehorse.durable import current_run, external_task, receive, workflow


class Document(BaseModel):
    content: bytes
    amount: Decimal
    copies: int = 1


@external_task
async def render() -> Document:
    raise NotImplementedError


@workflow
async def archive(first: Document) -> list[str]:
    await receive("go", bool)
    second = await receive("second", Document)
    return [current_run().key, repr(first), repr(second)]
