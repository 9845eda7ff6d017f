"""Describes a pattern: its agents, what their models answer, and what its user says and approves."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from littlehorse.agents import worker_context
from littlehorse.agents.definition import AgentDefinition
from tests.agents.provider import Call, Reply

Plan = Sequence[list[Call] | str]
"""The responses of one agent to one prompt: lists of calls, and perhaps a final text."""

DENIAL = "The tool call was denied: too much"


def approves(text: object) -> bool:
    """Decides for the person, who accepts everything but 9000 euros."""
    return "9000" not in str(text)


class Ledger:
    """The effects of a pattern."""

    def __init__(self) -> None:
        self.effects: list[str] = []
        self.keys: list[str] = []

    def note(self, effect: str) -> str:
        """Lists an effect with its idempotency key."""
        self.effects.append(effect)
        with suppress(LookupError):  # the library runs alone
            self.keys.append(worker_context().unique_idempotency_key)
        return effect


class Built(NamedTuple):
    """A function that makes the agent durable, and a function that holds a conversation without the engine."""

    durable: Callable[..., AgentDefinition]
    alone: Callable[[Sequence[str]], Awaitable[list[object]]]


@dataclass(frozen=True)
class Pattern:
    """The pattern of one of a library's examples, in our own words and with an effect, or a variation of one."""

    build: Callable[[Ledger], Built]
    plans: Mapping[str, Plan]
    """By the first word of an agent's instructions, or by that word, a colon and a prompt."""
    effects: Sequence[str]
    """What the library alone does, so that a pattern cannot silently become trivial."""
    example: str = ""
    """The official example with this pattern, as a path in its library's repository. Empty for a variation of ours."""
    prompts: Sequence[str] = ("Please help",)
    deps: Mapping[str, object] = field(default_factory=dict)
    delegating_tools: Sequence[str] = ()
    """Tools that only run another agent, and therefore get retries for crashes."""
    has_parallel_requests: bool = False
    """Whether a crash may lose the response to another request, which is then sent again."""
    is_repeated_alone: bool = False
    """Whether the library alone repeats finished work, as LangGraph does with the tools beside an interrupted one."""
    fails_with: str = ""


PATTERNS: dict[str, Pattern] = {}


def pattern(plans: Mapping[str, Plan], effects: Sequence[str], **options: Any) -> Callable[[Any], Any]:
    """Adds a function that builds the agents to PATTERNS."""

    def add(build: Callable[[Ledger], Built]) -> Callable[[Ledger], Built]:
        library = build.__module__.rpartition(".with_")[2]
        PATTERNS[f"{library}-{build.__name__}"] = Pattern(build, plans, effects, **options)
        return build

    return add


def call(name: str, /, **arguments: object) -> Call:
    """Returns a tool call of a plan."""
    return name, arguments


class Actors:
    """Answers each request by the plan of its agent. The answer depends only on the request."""

    def __init__(self) -> None:
        self.plans: Mapping[str, Plan] = {}
        self.requests: list[str] = []
        """The answered requests, without their ids and times."""
        self.fault = ""
        """The HTTP status with which each new request is refused once."""
        self.refused: set[str] = set()
        self.has_request = threading.Event()
        self.may_answer = threading.Event()
        self.may_answer.set()

    def reply(self, body: Any) -> Reply:
        """Returns the first response of the plan that the request does not have yet."""
        items = [("system", body.get("instructions") or ""), *_items_of(body.get("messages") or body["input"])]
        tools = [each.get("function", each).get("name") for each in body.get("tools", ())]
        request = re.sub(r"It is [-0-9:. ]+", "It is late", json.dumps([items, tools]))
        self.has_request.set()
        assert self.may_answer.wait(90)
        if self.fault and request not in self.refused:
            self.refused.add(request)
            return Reply("", [], self.fault)
        self.requests.append(request)
        role = "".join(text for kind, text in items if kind in ("system", "developer")).partition(" ")[0]
        start = max(index for index, (kind, _) in enumerate(items) if kind == "user")
        prompt, latest = items[start][1], items[start + 1 :]
        for response in self.plans.get(f"{role}: {prompt}", self.plans.get(role, ())):
            if isinstance(response, str):
                return Reply(response, [])
            if ("call", _text_of(*response[0])) not in latest:
                return Reply("", response)
        return Reply(f"{role} on {prompt}: {[text for kind, text in latest if kind == 'result']}", [])


def _items_of(messages: list[Any]) -> list[tuple[str, str]]:
    """Returns the kinds and the texts of the messages of either API."""
    items = []
    for each in messages:
        kind, content = each.get("role") or each["type"], each.get("content") or each.get("output") or ""
        text = content if isinstance(content, str) else "".join(part["text"] for part in content)
        items += [("result" if kind in ("tool", "function_call_output") else kind, text)] if text else []
        calls = [each] if kind == "function_call" else [it["function"] for it in each.get("tool_calls") or ()]
        items += [("call", _text_of(it["name"], json.loads(it["arguments"]))) for it in calls]
    return items


def _text_of(name: str, arguments: object) -> str:
    return f"{name}{json.dumps(arguments, sort_keys=True)}"
