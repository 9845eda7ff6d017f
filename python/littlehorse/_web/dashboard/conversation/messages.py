"""Reads the messages of OpenAI, Anthropic, Gemini, LangChain and Pydantic AI. An unknown part is shown as JSON."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TypedDict

from littlehorse._web.dashboard.json_view import truncate

JsonMessage = Mapping[str, object]

OTHER_TEXT_MAX = 2000
"""Characters that are shown of an unknown part, which may be an image."""

_ROLES = {
    **dict.fromkeys(("user", "human", "request", "user-prompt"), "user"),
    **dict.fromkeys(("assistant", "ai", "model", "response"), "assistant"),
    **dict.fromkeys(("system", "developer", "system-prompt"), "system"),
    **dict.fromkeys(
        ("tool", "function", "tool_result", "tool-return", "retry-prompt", "function_call_output"), "result"
    ),
    **dict.fromkeys(("thinking", "reasoning"), "thinking"),
}
_CALLS = ("function_call", "tool_use", "tool-call", "tool_call")
_CONTENTS = ("content", "parts", "text", "output", "thinking", "summary", "refusal")


class Part(TypedDict):
    """A text, a tool call or a tool's result."""

    role: str
    tool: str
    text: str


def messages_in(value: object) -> Sequence[JsonMessage]:
    """Returns the messages of a list, or of an object with the list `messages`; nothing for other values."""
    items = value.get("messages") if isinstance(value, dict) else value
    if not isinstance(items, list) or not all(isinstance(item, dict) and _kind(item) for item in items):
        return ()
    spoken = (item for item in items if _ROLES.get(_kind(item)) in ("user", "assistant"))
    return items if any(item.keys() & {"content", "parts", "text"} for item in spoken) else ()


def parts_of(item: object, role: str = "other", tool: str = "") -> Iterator[Part]:
    """Yields the parts of a message. Nested parts inherit the role and the name of the tool."""
    if isinstance(item, list):
        for each in item:
            yield from parts_of(each, role, tool)
    elif not isinstance(item, dict):
        if item not in (None, ""):
            yield Part(role=role, tool=tool, text=_text(item))
    elif _kind(item) in _CALLS:
        yield _call(item)
    else:
        role = _ROLES.get(_kind(item), role)
        tool = _name(item) or tool
        content = next((item[key] for key in _CONTENTS if item.get(key) is not None), None)
        calls = item.get("tool_calls")
        if role == "result" and content is not None:
            yield Part(role=role, tool=tool, text=_text(content))
        elif content is None and not calls:
            yield Part(role=role, tool=tool, text=truncate(_text(item), OTHER_TEXT_MAX))
        else:
            parts = list(parts_of(content, role, tool))
            yield from parts
            # LangChain repeats the calls that are in the content.
            if isinstance(calls, list) and not any(part["role"] == "call" for part in parts):
                yield from (_call(call) for call in calls if isinstance(call, dict))


def _kind(item: JsonMessage) -> str:
    return next((kind for key in ("role", "part_kind", "type", "kind") if isinstance(kind := item.get(key), str)), "")


def _name(item: JsonMessage) -> str:
    return str(item.get("tool_name") or item.get("name") or "")


def _call(call: JsonMessage) -> Part:
    if isinstance(function := call.get("function"), dict):
        call = function
    arguments = next((call[key] for key in ("arguments", "args", "input") if key in call), "")
    if isinstance(arguments, str):
        with suppress(ValueError, RecursionError):  # a model can write invalid JSON
            arguments = json.loads(arguments)
    if isinstance(arguments, dict):
        arguments = "\n".join(f"{name}: {_text(value)}" for name, value in arguments.items())
    return Part(role="call", tool=_name(call), text=_text(arguments))


def _text(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, indent=2, default=str)
