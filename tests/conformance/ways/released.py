"""The typed client of the last release, in a process that has that release's SDK. This file is also its program."""

from __future__ import annotations

import contextlib
import os
import pickle
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from tests.conformance.ways.clients import TypedClient
from tests.conformance.ways.interface import Access, Interface, Refused, Target


@dataclass(frozen=True)
class Request:
    """A call of a method of `TypedClient`."""

    access: Access
    target: Target
    folder: Path
    environment: Mapping[str, str]
    method: str
    arguments: tuple[object, ...]


class ReleasedProcess:
    """The process, which all rows share."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process

    def call(self, request: Request) -> object:
        """Returns the result of a call, or raises its refusal."""
        pickle.dump(request, self._process.stdin)
        self._process.stdin.flush()
        outcome = pickle.load(self._process.stdout)
        if isinstance(outcome, Refused):
            raise outcome
        return outcome


@contextlib.contextmanager
def released_process(python: Path, root: Path) -> Iterator[ReleasedProcess]:
    """Runs the process with a Python that has the released SDK."""
    command = [python, "-c", f"from {__name__} import serve; serve()"]
    with subprocess.Popen(command, cwd=root, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield ReleasedProcess(process)


def _forwarded(method: str) -> Callable[..., object]:
    def forward(self: ReleasedClient, *arguments: object) -> object:
        environment = {name: text for name, text in os.environ.items() if name.startswith("CONFORMANCE_")}
        return self.process().call(Request(self.access, self.target, self.folder, environment, method, arguments))

    return forward


class ReleasedClient(Interface):
    """A program that imports the release, and has not upgraded its SDK."""

    process: ClassVar[Callable[[], ReleasedProcess]]
    """Set by the fixture that owns the process."""
    sends_keys = False

    start = _forwarded("start")
    schedule = _forwarded("schedule")
    send_event = _forwarded("send_event")
    send_early_event = _forwarded("send_event")  # that release keeps every event
    send_keyed_event = _forwarded("send_keyed_event")
    request = _forwarded("request")
    answer = _forwarded("answer")
    correct = _forwarded("correct")
    supply = _forwarded("supply")
    read = _forwarded("read")
    search = _forwarded("search")


def serve() -> None:
    """Executes requests until the input ends."""
    while sys.stdin.buffer.peek():
        request = pickle.load(sys.stdin.buffer)
        os.environ.update(request.environment)
        with ExitStack() as stack:
            client = TypedClient(request.access, request.target, request.folder, stack)
            try:
                outcome = getattr(client, request.method)(*request.arguments)
            except Refused as refusal:
                outcome = Refused(str(refusal))
        pickle.dump(outcome, sys.stdout.buffer)
        sys.stdout.buffer.flush()
