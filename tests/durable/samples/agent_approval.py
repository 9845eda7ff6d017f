"""Lets an agent go on only if a person agrees in time. The variable `state` tells clients where it stands."""

import asyncio
from dataclasses import dataclass
from datetime import UTC, datetime

from littlehorse.durable import ask, workflow


@dataclass
class State:
    agent: str
    since: datetime
    phase: str = "asking"


@dataclass
class Consent:
    is_given: bool


@workflow
async def supervised_agent(agent: str, plan: str) -> str:
    state = State(agent, datetime.now(UTC))
    try:
        async with asyncio.timeout(60):
            consent = await ask(Consent, group="supervisors", notes=f"May {agent} {plan}?")
    except TimeoutError:
        state.phase = "stopped"
        raise PermissionError("no answer in time") from None
    state.phase = "allowed" if consent.is_given else "stopped"
    if not consent.is_given:
        raise PermissionError(f"{agent} may not {plan}")
    return f"{agent} is done"
