"""`lh mcp`: the official client talks to the command over standard input and output, and over HTTP."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest
from mcp import Client, StdioServerParameters

from littlehorse._cli.commands import mcp
from littlehorse._cli.main import main

COMMAND = ["-m", "littlehorse._cli.main", "mcp"]
TOKEN = "a-token-of-this-test"
PING = {"jsonrpc": "2.0", "id": 1, "method": "ping"}
CLIENT = {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
HELLO = PING | {"method": "initialize", "params": CLIENT}
HEADERS = {"Accept": "application/json, text/event-stream"}


@contextmanager
def serving(*arguments: str, lines: int = 1) -> Iterator[str]:
    """Runs `lh mcp --http`; yields its first lines. The first one ends with the URL."""
    command = [sys.executable, *COMMAND, "--http", "127.0.0.1:0", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            yield "".join(process.stdout.readline() for _ in range(lines)).strip()
        finally:
            process.terminate()


async def start_echo(server: StdioServerParameters | str, mode: str = "auto") -> object:
    """Calls a workflow as a tool; returns its output."""
    async with Client(server, mode=mode) as client:
        result = await client.call_tool("echo", {"receipt": {"paid": True}})
        return result.structured_content["output"]


@pytest.mark.usefixtures("workflows")
@pytest.mark.parametrize("mode", ["auto", "legacy"])
def test_an_assistant_starts_the_command(mode: str) -> None:
    """The protocol uses standard input and output, also in its versions before 2026."""
    server = StdioServerParameters(command=sys.executable, args=COMMAND, env=dict(os.environ))
    assert asyncio.run(start_echo(server, mode)) == {"paid": True}


@pytest.mark.usefixtures("workflows")
def test_an_assistant_connects_over_http() -> None:
    """Without a token, programs and pages of this machine may send requests, other web sites may not."""
    with serving("--no-token", "--origin", "https://chat.example.com") as line:
        url = line.rpartition(" ")[2]
        assert url.startswith("http://127.0.0.1:")
        assert asyncio.run(start_echo(url)) == asyncio.run(start_echo(url, "legacy")) == {"paid": True}

        def status_for(**headers: str) -> int:
            return httpx.post(url, json=PING, headers=HEADERS | headers).status_code

        assert status_for(Origin="https://other.example.com") == 403
        assert status_for(Host="other.example.com") == 421
        # Accepted, and only then refused, since a ping needs a session.
        assert (
            status_for(Origin="https://chat.example.com") == status_for(Origin="http://localhost:6274") == status_for()
        )


def test_requests_need_the_token(lh_server: object, tmp_path: Path) -> None:
    """The token of a file protects the server. PowerShell writes files in UTF-16."""
    (tmp_path / "token").write_text(f"{TOKEN}\r\n", encoding="utf-16")
    with serving("--token-file", str(tmp_path / "token")) as line:
        url = line.rpartition(" ")[2]
        assert httpx.post(url, json=PING, headers=HEADERS).status_code == 401
        wrong = HEADERS | {"Authorization": "Bearer another"}
        assert httpx.post(url, json=PING, headers=wrong).status_code == 401
        assert httpx.post(url, json=PING, headers=HEADERS | {"Authorization": f"Basic {TOKEN}"}).status_code == 401
        for scheme in ("Bearer", "bearer", "BEARER "):
            right = HEADERS | {"Authorization": f"{scheme} {TOKEN}"}
            assert httpx.post(url, json=HELLO, headers=right).status_code == 200


def test_a_local_address_needs_a_token_and_works_behind_a_proxy(lh_server: object) -> None:
    """A proxy passes on the Host of its client, or replaces it. Other web sites are still refused."""
    with serving(lines=2) as text:
        url, token = (line.rpartition(" ")[2] for line in text.splitlines())
        for host in ({}, {"Host": "mcp.example.com"}):
            assert httpx.post(url, json=HELLO, headers=HEADERS | host).status_code == 401
            right = HEADERS | host | {"Authorization": f"Bearer {token}"}
            assert httpx.post(url, json=HELLO, headers=right).status_code == 200
            assert httpx.post(f"{url}/", json=HELLO, headers=right).status_code == 200
            assert httpx.post(url, json=HELLO, headers=right | {"Origin": "https://a.example"}).status_code == 403
        for path in ("/%6Dcp", "/mcp%0A", "/mcp%2F", "/mcp//"):
            assert httpx.post(url.removesuffix("/mcp") + path, json=HELLO, headers=right).status_code == 404
        assert httpx.head(url, headers=right).status_code == httpx.get(url, headers=right).status_code


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--origin https://a.example", "need --http"),
        ("--http 0.0.0.0:0 --no-token", "add --trusted-network"),
        ("--http --no-token --token-file a", "not allowed with"),
        ("--http 8090", "is not HOST:PORT"),
        ("--http --origin a.example", "is not the address of a web site"),
        ("--http --token-file /dev/null", "16 or more characters"),
    ],
)
def test_wrong_arguments(arguments: str, message: str, lh_server: object, capsys: pytest.CaptureFixture[str]) -> None:
    """The command names the cause and does not start."""
    try:
        code = main(["mcp", *arguments.split()])
    except SystemExit as ended:
        code = int(ended.code or 0)
    assert (code != 0, message in capsys.readouterr().err) == (True, True)


def test_the_package_is_optional(
    lh_server: object, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Without it, the command says how to install it."""
    monkeypatch.setattr(mcp, "find_spec", lambda _: None)
    assert main(["mcp"]) == 1
    assert "pip install 'mcp" in capsys.readouterr().err
