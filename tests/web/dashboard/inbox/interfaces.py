"""Reads and answers forms through each interface, as a person who has only the right `inbox`."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest
from mcp import Client as Assistant

from littlehorse._cli.main import main
from littlehorse.client import UserTask
from tests.mcp.test_tools import text_of, with_assistant
from tests.support.driver import DEADLINE_SECONDS
from tests.web.dashboard.inbox.staff import Company, encoded

INTERFACES = ("http", "lh", "assistant")


@dataclass
class Caller:
    """A member of a group. `folder` takes the files that `lh` sends."""

    company: Company
    name: str
    group: str
    folder: Path
    capsys: pytest.CaptureFixture[str]

    def __post_init__(self) -> None:
        self.token = self.company.token(self.name, self.group)

    def http(self, method: str, path: str, **options: Any) -> httpx.Response:
        """Calls the HTTP API."""
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        url = f"{self.company.url.rstrip('/')}/v1{path}"
        return httpx.request(method, url, headers=headers, timeout=DEADLINE_SECONDS, **options)

    def lh(self, *words: str) -> tuple[int, str]:
        """Returns the exit status and the output of a command."""
        with pytest.MonkeyPatch.context() as patch:
            self._sign_in(patch)
            self.capsys.readouterr()
            status = main(list(words))
        return status, "".join(self.capsys.readouterr())

    def tool(self, name: str, **arguments: object) -> tuple[bool, str]:
        """Returns whether a tool of the assistant has failed, and its text."""
        results = []

        @with_assistant()
        async def call(assistant: Assistant) -> None:
            results.append(await assistant.call_tool(name, arguments))

        with pytest.MonkeyPatch.context() as patch:
            self._sign_in(patch)
            call()
        return bool(results[0].is_error), text_of(results[0])

    def forms(self, task: UserTask) -> list[Any]:
        """Returns an open form as the HTTP API and as the assistant describe it."""
        listed = json.loads(self.tool("search_user_tasks", group=self.group)[1])["user_tasks"]
        [for_assistant] = (form for form in listed if form["user_task"] == task.id)
        return [self.http("GET", f"/user-tasks/{task.id}").json(), for_assistant]

    def complete(self, interface: str, task: UserTask, answers: Mapping[str, object]) -> str:
        """Completes a form. Returns the refusal, which is empty if there is none."""
        if interface == "lh":
            flags = [word for name, value in answers.items() for word in self._flag(name, value)]
            status, output = self.lh("user-tasks", "complete", task.id, "--user", self.name, *flags)
            return output if status else ""
        contents = {name: encoded(value) if isinstance(value, bytes) else value for name, value in answers.items()}
        if interface == "http":
            response = self.http("POST", f"/user-tasks/{task.id}/complete", json={"answers": contents})
            return response.text if response.is_error else ""
        is_error, text = self.tool("answer_user_task", user_task=task.id, answers=contents)
        return text if is_error else ""

    def _flag(self, name: str, value: object) -> tuple[str, str]:
        if not isinstance(value, bytes):
            return "--result", f"{name}={value if isinstance(value, str) else json.dumps(value)}"
        (self.folder / name).write_bytes(value)
        return "--file", f"{name}={self.folder / name}"

    def _sign_in(self, patch: pytest.MonkeyPatch) -> None:
        for name, value in (self.company.settings | {"LHC_OAUTH_CLIENT_ID": self.token}).items():
            patch.setenv(name, value)
