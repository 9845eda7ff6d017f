"""Researches a subject in rounds: each reads the threads that a query finds, and a model chooses the next query."""

from dataclasses import dataclass
from typing import Any

from littlehorse.durable import emit, task, workflow


@dataclass
class Insight:
    query: str
    replies: int


@task
async def search_forum(query: str, limit: int = 30) -> list[dict[str, Any]]:
    return [{"id": query, "replies": len(query)}, {"id": "quiet", "replies": 0}, {"replies": 4}, {"id": "new"}]


@task
async def read_replies(thread: str, limit: int = 10) -> list[str]:
    return list(thread)[:limit]


@task
async def assess(query: str, threads: list[dict[str, Any]], replies: list[str]) -> Insight:
    return Insight(query, len(replies))


@task
async def is_enough(subject: str, insights: list[Insight]) -> bool:
    return sum(insight.replies for insight in insights) > 12


@task
async def next_query(subject: str, insights: list[Insight]) -> str | None:
    return None if subject == "void" else f"{insights[-1].query}+"


@task
async def write_report(subject: str, insights: list[Insight]) -> str:
    return ", ".join(f"{insight.query}: {insight.replies}" for insight in insights)


@workflow
async def study(query: str) -> Insight:
    threads = await search_forum(query)
    replies = []
    for thread in threads:
        if thread.get("id") and thread.get("replies", 0) > 0:
            replies.extend(await read_replies(thread["id"]))
    return await assess(query, threads, replies)


@workflow
async def research(subject: str, rounds: int = 3) -> str:
    insights = []
    query = subject
    for number in range(1, rounds + 1):
        await emit("research-round", number)
        insights.append(await study(query))
        if await is_enough(subject, insights) or number == rounds:
            break
        proposal = await next_query(subject, insights)
        if not proposal:
            break
        query = proposal
    return await write_report(subject, insights)
