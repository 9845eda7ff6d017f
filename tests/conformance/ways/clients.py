"""The Python client, with the program's functions and classes or with names and JSON.

The released client imports this file too, so it uses only the SDK's public names.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from littlehorse.client import Client, ClientError, Run
from tests.conformance.program.ledger import fields_in_json
from tests.conformance.releases import Release
from tests.conformance.samples import Fields, Sample
from tests.conformance.ways.interface import (
    EVENT,
    REQUEST,
    USER,
    WAIT_SECONDS,
    YEARLY,
    Address,
    Interface,
    Refused,
    answers_in_json,
)


class TypedClient(Interface):
    """A program that imports the release."""

    @contextmanager
    def _client(self) -> Iterator[Client]:
        try:
            with Client(self.access.config()) as client:
                yield client
        except (ClientError, TypeError, ValueError) as error:
            raise Refused(f"{type(error).__name__}: {error}") from error

    def _value(self, claim: Sample) -> object:
        return claim.python()

    def _function(self, claim: Sample) -> object:
        return claim.release.module("app").main if claim.has_class else self.target.name

    @staticmethod
    def _run(client: Client, run: Address) -> Run[object]:
        return client.run_by_id(run.id) if run.key is None else client.run(run.key)

    def start(self, key: str, claim: Sample) -> Address:
        with self._client() as client:
            starter = client.task if self.target.is_job else client.workflow
            run = starter(self._function(claim), key=key)(**self.target.inputs(self._value(claim)))
        return Address(run.id, key)

    def schedule(self, key: str, claim: Sample) -> Address:
        with self._client() as client:
            function = self._function(claim)
            started = self.target.workflow if isinstance(function, str) else function
            schedule = client.schedule(started, YEARLY, key=key, inputs=self.target.inputs(self._value(claim)))
            run_id = schedule.run_now().run_id
            schedule.delete()
        return Address(run_id)

    def send_event(self, run: Address, claim: Sample) -> None:
        with self._client() as client:
            self._run(client, run).send_event(EVENT, self._value(claim))

    def send_early_event(self, run: Address, claim: Sample) -> None:
        with self._client() as client:
            self._run(client, run).send_event(EVENT, self._value(claim), if_missing="keep")

    def send_keyed_event(self, key: str, claim: Sample) -> None:
        with self._client() as client:
            client.send_event(EVENT, key, self._value(claim))

    def request(self, run: Address, claim: Sample) -> None:
        with self._client() as client:
            self._run(client, run).request(REQUEST, self._value(claim), timeout=WAIT_SECONDS)

    def answer(self, user_task: str, claim: Sample | None) -> None:
        with self._client() as client:
            client.user_task(user_task).complete(USER, self._answers(claim))

    def _answers(self, claim: Sample | None) -> object:
        return answers_in_json(None) if claim is None else claim.python()

    def correct(self, run: Address, claim: Sample) -> None:
        with self._client() as client:
            self._run(client, run).set_variable("claim", self._value(claim))

    def supply(self, run: Address, claim: Sample) -> None:
        with self._client() as client:
            self._run(client, run).rescue(result=self._value(claim))

    def read(self, run: Address, release: Release) -> Fields:
        with self._client() as client:
            if not hasattr(release.module("app"), "Claim"):
                return fields_in_json(self._run(client, run).result(dict, timeout=WAIT_SECONDS))
            return vars(self._run(client, run).result(release.module("claims").Claim, timeout=WAIT_SECONDS))

    def search(self, path: str, value: object) -> set[str]:
        with self._client() as client:
            page = client.list_runs(self.target.workflow, variables={path: value})
        return {row.id for row in page.rows}


class ClientByName(TypedClient):
    """A program that cannot import the release, and passes dicts."""

    checks_mistakes = True

    @contextmanager
    def _client(self) -> Iterator[Client]:
        # This process has imported the tasks for the oracle.
        with patch("littlehorse.client.starts.job_call.known_task", return_value=None), super()._client() as client:
            yield client

    def _value(self, claim: Sample) -> object:
        return claim.json() | ({"scan": claim.fields["scan"]} if claim.has_class else {})

    def _function(self, claim: Sample) -> object:
        return self.target.name

    def _answers(self, claim: Sample | None) -> object:
        return answers_in_json(claim)

    def read(self, run: Address, release: Release) -> Fields:
        with self._client() as client:
            result = self._run(client, run).result(timeout=WAIT_SECONDS)
        return fields_in_json(result)
