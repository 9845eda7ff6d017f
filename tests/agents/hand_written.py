"""One hand-written agent, as a `DurableLoop` and as the workflow of the manual. The prompt is its number of refunds."""

import json
from dataclasses import dataclass
from functools import partial
from typing import Any

from littlehorse.agents import Loop
from littlehorse.durable import ask, task, workflow


@dataclass
class Approval:
    approved: bool


def reply_to(messages: list[Any]) -> dict[str, Any]:
    """Plays the model."""
    results = [each["content"] for each in messages if each["role"] == "tool"]
    if len(results) == int(messages[0]["content"]):
        return {"role": "assistant", "content": "; ".join(results)}
    call = {"id": "call", "function": {"name": "refund", "arguments": json.dumps({"amount": len(results)})}}
    return {"role": "assistant", "tool_calls": [call]}


@task
async def ask_model(messages: list[Any]) -> dict[str, Any]:
    return reply_to(messages)


@task
async def refund(amount: int) -> str:
    return f"refunded {amount}"


async def answer(loop: Loop, prompt: str) -> Any:
    loop.messages.append({"role": "user", "content": prompt})
    while True:
        message = await loop.model(loop.messages, partial(reply_to, loop.messages))
        loop.messages.append(message)
        if not message.get("tool_calls"):
            return message["content"]
        for call in message["tool_calls"]:
            decision = await loop.approve("refund", json.loads(call["function"]["arguments"]))
            result = await loop.tool("refund", decision.arguments, lambda: "refunded")
            loop.messages.append({"role": "tool", "tool_call_id": call["id"], "content": result})


@workflow
async def support(prompt: str) -> str:
    messages = [{"role": "user", "content": prompt}]
    while True:
        message = await ask_model(messages)
        messages.append(message)
        if not message.get("tool_calls"):
            return message["content"]
        for call in message["tool_calls"]:
            arguments = call["function"]["arguments"]
            approval = await ask(Approval, group="office", notes=arguments)
            result = await refund(**json.loads(arguments)) if approval.approved else "Refused"
            messages.append({"role": "tool", "tool_call_id": call["id"], "content": result})
