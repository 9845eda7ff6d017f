"""Shows a variable with a list of messages as a conversation, in pages from its end (11/E-5640).

`messages.py` reads the formats of the usual providers and libraries.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import TypedDict

from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.conversation.messages import JsonMessage, Part, messages_in, parts_of
from littlehorse._web.dashboard.json_view import value_text
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import VariableId, VariableValue

PAGE_MESSAGES = 20
"""About ten turns, which fill a few screens."""


class ConversationPage(TypedDict):
    """The messages from the index `start` on."""

    start: int
    total: int
    size: int
    messages: list[list[Part]]


def last_page(value: VariableValue) -> ConversationPage | None:
    """Returns the latest messages; None if the value is not a conversation."""
    messages = _messages_of(value)
    return _page(messages, len(messages)) if messages else None


def view(client: ServerClient, query: Query) -> dict[str, object]:
    """Returns the messages before the index `end` in the variable `name` of a `thread`."""
    thread = min(query.number("thread") or 0, 2**31 - 1)
    id = VariableId(wf_run_id=query.run_id(), thread_run_number=thread, name=query.required_text("name"))
    messages = _messages_of(client.call(RPC.GetVariable, id).value)
    if not messages:
        raise RequestError(404, "no conversation", "This variable has no messages at the moment.")
    end = min(query.number("end") or len(messages), len(messages))
    return dict(_page(messages, end))


def _messages_of(value: VariableValue) -> Sequence[JsonMessage]:
    if value.WhichOneof("value") not in ("json_arr", "json_obj", "array", "struct"):
        return ()
    try:
        return messages_in(json.loads(value.json_arr or value.json_obj or value_text(value)))
    except ValueError, RecursionError:  # the server does not validate JSON, and the page shows such a text as it is
        return ()


def _page(messages: Sequence[JsonMessage], end: int) -> ConversationPage:
    start = max(end - PAGE_MESSAGES, 0)
    parts = [list(parts_of(message)) for message in messages[start:end]]
    return ConversationPage(start=start, total=len(messages), size=PAGE_MESSAGES, messages=parts)
