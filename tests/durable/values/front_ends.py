"""Sends JSON to a workflow through our client, the HTTP API, webhooks, the tools for assistants, and `lh`."""

import contextlib
import hmac
import io
import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import httpx
from anyio.from_thread import start_blocking_portal
from mcp.server.mcpserver.exceptions import ToolError

from littlehorse._cli.main import main
from littlehorse._mcp.server import WorkflowServer
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.process import WebSettings
from littlehorse.client import InvalidRequest
from tests.durable.values.entrances import Sender
from tests.durable.values.modules import SECONDS

_SECRET = "secret"
_WEBHOOK = '[hook]\nprovider = "github"\nsecret_file = "secret"\n'
_RULES = """
[[hook.rules]]
when = {{ "/does" = "start {n}" }}
start = "given-{n}"
inputs = {{ value = "/value" }}
[[hook.rules]]
when = {{ "/does" = "send {n}" }}
event = "keyed-{n}"
key = "/run"
content = "/value"
"""


class FrontEnds:
    """Each method raises InvalidRequest for a refusal."""

    def __init__(self, web: httpx.Client, call_tool: Any, list_tools: Any, folder: Path) -> None:
        self._web, self._call_tool, self._list_tools, self._folder = web, call_tool, list_tools, folder

    def get(self, path: str) -> Any:
        return self._web.get(f"v1/{path}").raise_for_status().json()

    def post(self, path: str, body: str, headers: dict[str, str] | None = None) -> Any:
        response = self._web.post(
            f"v1/{path}", content=body, headers={"content-type": "application/json", **(headers or {})}
        )
        if response.status_code == 422:
            raise InvalidRequest(response.json()["detail"])
        return json.loads(response.raise_for_status().text or "{}")

    def deliver(self, n: int, does: str, run: str, text: str) -> Any:
        body = f'{{"does": "{does} {n}", "run": "{run}", "value": {text}}}'
        signature = f"sha256={hmac.digest(_SECRET.encode(), body.encode(), 'sha256').hex()}"
        return self.post("webhooks/hook", body, {"x-hub-signature-256": signature, "x-github-delivery": run})

    def tool(self, name: str, **arguments: Any) -> Any:
        try:
            return self._call_tool(name, arguments).structured_content
        except ToolError as error:
            raise InvalidRequest(str(error)) from error

    def tool_schema(self, name: str) -> Any:
        return next(each.input_schema for each in self._list_tools() if each.name == name)

    def lh(self, *arguments: str) -> Any:
        with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.redirect_stderr(io.StringIO()) as err:
            if main([*arguments[:2], "-o", "json", *arguments[2:]]):
                raise InvalidRequest(err.getvalue())
        return json.loads(out.getvalue() or "{}")

    def file(self, text: str) -> str:
        (self._folder / "input.json").write_text(text)
        return str(self._folder / "input.json")


@contextlib.contextmanager
def front_ends(sender: Sender, numbers: list[int], folder: Path) -> Iterator[FrontEnds]:
    """Serves them for the workflows with these numbers."""
    (folder / "secret").write_text(_SECRET)
    (hooks := folder / "hooks.toml").write_text(_WEBHOOK + "".join(_RULES.format(n=n) for n in numbers))
    web = serve_with(WebSettings(ServerTarget(sender.config.bootstrap_server), "127.0.0.1:0", inbound_webhooks=hooks))
    with (
        contextlib.closing(web),
        httpx.Client(base_url=web.url, timeout=SECONDS, trust_env=False) as http,
        start_blocking_portal() as portal,
    ):
        tools = portal.call(partial(WorkflowServer, sender.config, wait_seconds=0))
        yield FrontEnds(http, partial(portal.call, tools.call_tool), partial(portal.call, tools.list_tools), folder)
