"""The program of another team, whose events have the same names and other types."""

from littlehorse.durable import application, receive, workflow

application("neighbour")


@workflow
async def newsletter() -> str:
    return await receive("proceed", str) + await receive("amended", str)
