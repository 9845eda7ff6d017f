"""Serves OpenAI's Chat Completions and Responses APIs on loopback, with a script, faults and a list of requests."""

from __future__ import annotations

import json
import re
import threading
import uuid
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import accumulate
from typing import Any, NamedTuple

Call = tuple[str, Mapping[str, object]]
LETTER = "We are sorry about the delay.\n" * 90 + "We will pay you 9000 euros."
MAIL: Call = ("send_mail", {"body": LETTER, "to": "press@example.com"})


class Request(NamedTuple):
    """What the provider was asked. `turn` is the number of responses whose calls have results."""

    turn: int
    instructions: str
    prompts: list[str]
    results: list[str]


class Reply(NamedTuple):
    """What the provider answers."""

    text: str
    calls: list[Call]
    fault: str = ""


class Provider(ThreadingHTTPServer):
    """Answers each turn with the calls in `script`, and finally with a text that has their results."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.script: list[list[Call]] = [[("find_order", {"number": 7}), ("read_policy", {"topic": "loss"})], [MAIL]]
        self.faults: dict[int, str] = {}
        """The fault of the next request of a turn: an HTTP status such as `429`, or `broken`."""
        self.retry_after = "0"
        self.requests: list[Request] = []

    def __enter__(self) -> Provider:
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def read(self, body: Any) -> Request:
        """Lists a request of either API."""
        items = body.get("messages") or body["input"]

        def texts(*roles: str) -> list[str]:
            found = [each for each in items if each.get("role", each.get("type")) in roles]
            return [str(each.get("content", each.get("output"))) for each in found]

        results = texts("tool", "function_call_output")
        turn = sum(total <= len(results) for total in accumulate(map(len, self.script)))
        request = Request(
            turn, body.get("instructions") or "".join(texts("system", "developer")), texts("user"), results
        )
        self.requests.append(request)
        return request

    def reply(self, body: Any) -> Reply:
        """Returns the reply to a request."""
        request = self.read(body)
        calls = [*self.script, []][request.turn]
        text = "" if calls else "Done: " + "; ".join(request.results[-3:] or request.prompts)
        return Reply(text, calls, self.faults.pop(request.turn, ""))


class Handler(BaseHTTPRequestHandler):
    """Answers one request. Ids differ each time, as those of a real provider do."""

    server: Provider

    def log_message(self, *_: object) -> None:
        """Logs nothing."""

    def do_POST(self) -> None:
        """Sends the response, or a fault."""
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        text, planned, fault = self.server.reply(body)
        calls = [{"name": name, "arguments": json.dumps(arguments)} for name, arguments in planned]
        whole, events = (response if self.path.endswith("/responses") else completion)(text, calls)
        is_stream = body.get("stream") and not fault.isdigit()
        content = "".join(f"data: {json.dumps(each)}\n\n" for each in events) if is_stream else json.dumps(whole)
        data = b'{"error": {"message": "Too many tokens"}}' if fault.isdigit() else content.encode()
        self.send_response(int(fault) if fault.isdigit() else 200)
        self.send_header("content-type", "text/event-stream" if is_stream else "application/json")
        self.send_header("content-length", str(len(data)))
        self.send_header("x-should-retry", "false")  # the client library leaves the retry to the engine
        self.send_header("retry-after", self.server.retry_after)
        self.end_headers()
        self.wfile.write(data[: len(data) // 2] if fault == "broken" else data)


def new_id(prefix: str) -> str:
    """Returns a unique id."""
    return f"{prefix}_{uuid.uuid4().hex}"


def completion(text: str, calls: list[dict[str, str]]) -> tuple[object, list[object]]:
    """Returns a chat completion, and its events."""
    head = {"id": new_id("chatcmpl"), "created": 1, "model": "fake"}
    tool_calls = [
        {"index": at, "id": new_id("call"), "type": "function", "function": it} for at, it in enumerate(calls)
    ]
    reason = "tool_calls" if calls else "stop"
    deltas = [{"role": "assistant"}, *({"content": word} for word in re.findall(r"\s*\S+", text))]
    choices = [{"delta": each} for each in (*deltas, *({"tool_calls": [call]} for call in tool_calls))]
    choices.append({"delta": {}, "finish_reason": reason})
    message = {"role": "assistant", "content": text or None, "tool_calls": tool_calls or None}
    whole = {
        **head,
        "object": "chat.completion",
        "choices": [{"index": 0, "message": message, "finish_reason": reason}],
    }
    return whole, [{**head, "object": "chat.completion.chunk", "choices": [{"index": 0, **it}]} for it in choices]


def response(text: str, calls: list[dict[str, str]]) -> tuple[object, list[object]]:
    """Returns a response, and its events."""
    content = [{"type": "output_text", "text": text, "annotations": []}]
    message = {"type": "message", "id": new_id("msg"), "role": "assistant", "status": "completed", "content": content}
    output = [{"type": "function_call", "id": new_id("fc"), "call_id": new_id("call"), **each} for each in calls]
    head = {"id": new_id("resp"), "object": "response", "created_at": 1, "model": "fake", "tools": []}
    whole = {**head, "status": "completed", "output": output or [message]}
    events = [{"type": "response.output_text.delta", "delta": word} for word in re.findall(r"\s*\S+", text)]
    return whole, [*events, {"type": "response.completed", "response": whole}]
