"""The interfaces through which other programs act: an assistant's tools, an outbox, and another workflow."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import closing, contextmanager

import mcp

from littlehorse._mcp.server import WorkflowServer
from littlehorse._text.keys import id_of_key
from littlehorse.client import Client, ClientError, RunFailed
from littlehorse.outbox import OutboxWriter
from littlehorse.outbox.message import Message
from littlehorse.outbox.sender import Sender
from tests.conformance.program.ledger import fields_in_json
from tests.conformance.releases import Release
from tests.conformance.samples import Fields, Sample, to_json
from tests.conformance.ways.interface import EVENT, USER, WAIT_SECONDS, Address, Interface, Refused, answers_in_json


class Assistant(Interface):
    """A language model with the tools of `lh mcp`."""

    checks_mistakes = True

    def _use(self, tool: str, **arguments: object) -> dict:
        async def use() -> mcp.types.CallToolResult:
            config = self.access.config()
            try:
                server = WorkflowServer(config, (self.target.workflow,), wait_seconds=0)
                async with mcp.Client(server, raise_exceptions=True) as assistant:
                    return await assistant.call_tool(tool, arguments)
            finally:
                await config.aclose()

        result = asyncio.run(use())
        if result.is_error:
            raise Refused(result.content[0].text)
        return result.structured_content

    def start(self, key: str, claim: Sample) -> Address:
        return Address(self._use(self.target.workflow, run_key=key, **self.target.inputs(claim.json()))["run"], key)

    def answer(self, user_task: str, claim: Sample | None) -> None:
        self._use("answer_user_task", user_task=user_task, user=USER, answers=answers_in_json(claim))

    def read(self, run: Address, release: Release) -> Fields:
        return fields_in_json(self._use("explain_run", run=run.id)["output"])

    def search(self, path: str, value: object) -> set[str]:
        found = self._use("search_runs", workflow=self.target.workflow, variables={path: to_json(value)})
        return {row["run"] for row in found["runs"]}


class Outbox(Interface):
    """An application that writes messages in its own transaction. Their sender delivers each twice, as it may."""

    @contextmanager
    def _transaction(self) -> Iterator[OutboxWriter]:
        messages: list[Message] = []
        yield OutboxWriter(messages.append)
        sender = Sender(self.access.config(), WAIT_SECONDS)
        with closing(sender.connection):
            for _ in range(2):
                outcomes = sender.send(dict(enumerate(messages)), {})
                if problems := [*outcomes.refused.values(), *filter(None, [outcomes.outage])]:
                    raise Refused(str(problems[0]))

    def start(self, key: str, claim: Sample) -> Address:
        function = claim.release.module("app").main if claim.has_class else self.target.name
        with self._transaction() as outbox:
            starter = outbox.task if self.target.is_job else outbox.workflow
            starter(function, key=key)(**self.target.inputs(claim.python()))
        return Address(id_of_key(key), key)

    def send_event(self, run: Address, claim: Sample) -> None:
        assert run.key is not None, "an outbox knows a run only by its key"
        with self._transaction() as outbox:
            outbox.run(run.key).send_event(EVENT, claim.python())

    def send_early_event(self, run: Address, claim: Sample) -> None:
        assert run.key is not None, "an outbox knows a run only by its key"
        with self._transaction() as outbox:
            outbox.run(run.key).send_event(EVENT, claim.python(), if_missing="keep")

    def send_keyed_event(self, key: str, claim: Sample) -> None:
        with self._transaction() as outbox:
            outbox.send_event(EVENT, key, claim.python())


class OtherWorkflow(Interface):
    """A workflow of `program/courier.py`, which is deployed with the scene."""

    def _execute(self, name: str, address: str, claim: Sample) -> object:
        courier = getattr(claim.release.module("courier"), name)
        with Client(self.access.config()) as client:
            try:
                return client.start(courier, address, claim.python()).result(timeout=WAIT_SECONDS)
            except (ClientError, RunFailed) as error:
                raise Refused(str(error)) from error

    def start(self, key: str, claim: Sample) -> Address:
        return Address(str(self._execute("start_scene", key, claim)), key)

    def send_event(self, run: Address, claim: Sample) -> None:
        self._execute("send_to_run", run.id, claim)

    def send_keyed_event(self, key: str, claim: Sample) -> None:
        self._execute("send_to_key", key, claim)
