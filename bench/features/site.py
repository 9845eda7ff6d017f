"""Runs a server with a worker, and calls it through each interface as a user's program would."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from functools import cached_property
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

from bench.cases.dashboard import dashboard_url
from bench.server import BenchError, Server, running_server
from littlehorse.client import Client
from littlehorse.config import LHConfig

LH = Path(sys.executable).with_name("lh")
PROGRAMS = Path(__file__).with_name("programs.py")
TIMEOUT_S = 600.0
SHARDS = 2


class Site:
    """The interfaces to one server. `stack` closes them."""

    def __init__(self, server: Server, log: Path, stack: contextlib.ExitStack) -> None:
        host, _, port = server.address.rpartition(":")
        settings = {"LHC_API_HOST": host, "LHC_API_PORT": port}
        paths = os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), str(PROGRAMS.parents[2])]))
        self._environment = os.environ | settings | {"PYTHONPATH": paths}
        self._stack = stack
        self._request_ids = itertools.count()
        self.folder = log.parent.absolute()
        self.started: dict[str, subprocess.Popen[str]] = {}
        """The latest process of each command."""
        self.process_id = server.process_id
        self.config = stack.enter_context(LHConfig())
        self.config.load(settings)
        self.client = stack.enter_context(Client(self.config))
        self._web_address = urlsplit(dashboard_url(log)).netloc

    def lh(self, *words: object) -> str:
        """Runs a command in a new process in `folder`, and returns its output."""
        return self._run(LH, *words)

    def python(self, *words: object) -> str:
        """Does the same for Python."""
        return self._run(sys.executable, *words)

    def _run(self, *words: object) -> str:
        command = list(map(str, words))
        ended = subprocess.run(
            command, cwd=self.folder, env=self._environment, capture_output=True, text=True, check=False
        )
        if ended.returncode:
            raise BenchError(f"{' '.join(command[:2])} has failed: {ended.stderr or ended.stdout}")
        return ended.stdout

    def start(self, command: str, *words: object) -> subprocess.Popen[str]:
        """Starts a command that runs until the site is closed."""
        return self._start(command, LH, command, *words)

    def start_python(self, *words: object) -> subprocess.Popen[str]:
        """Does the same for Python."""
        return self._start("python", sys.executable, *words)

    def _start(self, name: str, *words: object) -> subprocess.Popen[str]:
        process = self.started[name] = subprocess.Popen(
            list(map(str, words)),
            cwd=self.folder,
            env=self._environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._stack.enter_context((self.folder / f"{name}.log").open("a")),
            text=True,
        )
        self._stack.enter_context(process)
        self._stack.callback(process.terminate)
        return process

    def connect(self) -> contextlib.closing[HTTPConnection]:
        """Returns a new connection to the web process."""
        return contextlib.closing(HTTPConnection(self._web_address, timeout=TIMEOUT_S))

    @cached_property
    def _web(self) -> HTTPConnection:
        return self._stack.enter_context(self.connect())

    def http(self, path: str, body: object = None) -> Any:
        """Sends a GET, or with a body a POST, and returns the JSON of the response."""
        content = None if body is None else json.dumps(body)
        self._web.request("GET" if body is None else "POST", path, content, {"Content-Type": "application/json"})
        response = self._web.getresponse()
        text = response.read()
        if response.status >= HTTPStatus.BAD_REQUEST:
            raise BenchError(f"{path} has failed: {text.decode()}")
        return json.loads(text or "null")

    def http_items(self, path: str, field: str) -> list[Any]:
        """Returns the items of all pages of a list. `path` has a query."""
        page = self.http(path)
        items: list[Any] = page[field]
        while bookmark := page.get("next_bookmark"):
            page = self.http(f"{path}&bookmark={quote(bookmark)}")
            items += page[field]
        return items

    @cached_property
    def _assistant(self) -> subprocess.Popen[str]:
        return self.start("mcp")

    def mcp(self, method: str, parameters: dict[str, object]) -> Any:
        """Sends a request to `lh mcp`, and returns its result. The first one must be `initialize`."""
        requests, responses = self._assistant.stdin, self._assistant.stdout
        assert requests is not None, "`start` has opened it"
        assert responses is not None, "`start` has opened it"
        request = {"jsonrpc": "2.0", "id": next(self._request_ids), "method": method, "params": parameters}
        print(json.dumps(request), file=requests, flush=True)
        response = json.loads(responses.readline())
        if "error" in response or response["result"].get("isError"):
            raise BenchError(f"lh mcp has refused {method}: {response}")
        return response["result"]

    @cached_property
    def _django(self) -> subprocess.Popen[str]:
        return self.start_python("-m", "bench.features.django_views", self.folder / "django.sqlite3")

    def start_in_django(self, count: int) -> int:
        """Starts runs, each in a transaction of its own, and returns how many the server has accepted."""
        print(count, file=self._django.stdin, flush=True)
        if not (answer := next(iter(self._django.stdout or ()), "")):
            raise BenchError("Django has ended")
        return int(answer)

    def warm_up(self, interface: str) -> None:
        """Starts what a user of an interface has running already."""
        if interface == "HTTP":
            self.http("/v1/workflows")
        elif interface == "Django":
            self.start_in_django(1)
        elif interface == "MCP":
            client = {"name": "bench", "version": "1"}
            self.mcp("initialize", {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client})
            self.mcp("tools/list", {})


@contextlib.contextmanager
def running_site(folder: Path) -> Iterator[Site]:
    """Runs a new server, and a worker that has finished one run."""
    log = folder / "server.log"
    flags = ["--dashboard", "127.0.0.1:0"]
    with running_server(folder / "data", SHARDS, log, flags=flags) as server, contextlib.ExitStack() as stack:
        site = Site(server, log, stack)
        site.lh("deploy", PROGRAMS)
        site.start("work", PROGRAMS)
        site.client.start("long", inputs={"steps": 1}).result(timeout=TIMEOUT_S)
        yield site
