"""`lh`, in the test's process."""

from __future__ import annotations

import io
import json
import os
from contextlib import redirect_stderr, redirect_stdout
from unittest.mock import patch

from littlehorse._cli.main import main
from tests.conformance.program.ledger import fields_in_json
from tests.conformance.releases import Release
from tests.conformance.samples import Fields, Sample, to_json
from tests.conformance.ways.interface import (
    EVENT,
    REQUEST,
    USER,
    YEARLY,
    Access,
    Address,
    Interface,
    Refused,
    answers_in_json,
)


def lh(access: Access, *words: str) -> str:
    """Returns the output of a command. Raises Refused if it fails."""
    output, errors = (io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True) for _ in range(2))
    with patch.dict(os.environ, access.settings()), redirect_stdout(output), redirect_stderr(errors):
        try:
            exit_code = main(list(words))
        except SystemExit as ended:
            exit_code = ended.code
    if exit_code:
        raise Refused(errors.buffer.getvalue().decode())
    return output.buffer.getvalue().decode()


def text_of(value: object) -> str:
    """Returns a value as a person types it."""
    data = to_json(value)
    return data if isinstance(data, str) else json.dumps(data)


def _name(run: Address) -> str:
    return run.id if run.key is None else f"key:{run.key}"


class CommandLine(Interface):
    """An operator, or a script."""

    checks_mistakes = True

    def _lh(self, command: str, *words: str) -> str:
        return lh(self.access, *command.split(), *words)

    def _inputs(self, claim: Sample) -> list[str]:
        return [f"--var={name}={text_of(value)}" for name, value in self.target.inputs(claim.json()).items()]

    def start(self, key: str, claim: Sample) -> Address:
        command = "tasks start" if self.target.is_job else "runs start"
        started = self._lh(command, self.target.name, f"--id={key}", *self._inputs(claim), "--output=json")
        return Address(json.loads(started)["id"]["id"], key)

    def schedule(self, key: str, claim: Sample) -> Address:
        self._lh("schedules create", self.target.workflow, YEARLY, f"--id={key}", *self._inputs(claim))
        started = json.loads(self._lh("schedules run", key, "--output=json"))
        self._lh("schedules delete", key)
        return Address(started["wf_run_id"]["id"])

    def send_event(self, run: Address, claim: Sample) -> None:
        self._lh("events send", _name(run), EVENT, text_of(claim.json()))

    def send_early_event(self, run: Address, claim: Sample) -> None:
        words = _name(run), EVENT, text_of(claim.json()), "--if-missing=keep"
        try:
            self._lh("events send", *words)
        except Refused as refusal:
            # If a neighbour reads the event as text, no run says yet what the JSON is meant to be.
            if "give the type of VALUE" not in str(refusal):
                raise
            self._lh("events send", *words, "--type=JSON_OBJ")

    def send_keyed_event(self, key: str, claim: Sample) -> None:
        self._lh("correlated-events send", key, EVENT, text_of(claim.json()))

    def request(self, run: Address, claim: Sample) -> None:
        self._lh("events send", _name(run), f"request-{REQUEST}", text_of({"id": "1", "content": claim.json()}))

    def answer(self, user_task: str, claim: Sample | None) -> None:
        results = [f"--result={name}={text_of(value)}" for name, value in answers_in_json(claim).items()]
        self._lh("user-tasks complete", user_task, f"--user={USER}", *results)

    def correct(self, run: Address, claim: Sample) -> None:
        self._lh("variables set", _name(run), "claim", text_of(claim.json()))

    def supply(self, run: Address, claim: Sample) -> None:
        self._lh("runs rescue", _name(run), f"--result={text_of(claim.json())}")

    def read(self, run: Address, release: Release) -> Fields:
        self._lh("runs describe", _name(run))
        return fields_in_json(json.loads(self._lh("runs result", _name(run))))

    def search(self, path: str, value: object) -> set[str]:
        return set(self._lh("runs list", self.target.workflow, f"--var={path}={text_of(value)}", "--ids").split())
