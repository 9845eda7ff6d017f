"""A generated value reaches the workflow unchanged, through each operation of each interface that has it."""

from __future__ import annotations

import asyncio
import json
import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from pathlib import Path
from types import ModuleType
from unittest.mock import patch

import httpx
import mcp
import pytest

from littlehorse._mcp.server import WorkflowServer
from littlehorse._web.dashboard import writes
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient, ServerTarget
from littlehorse._web.dashboard.views.run import view
from littlehorse.client import Client, Run
from littlehorse.config import LHConfig
from littlehorse.outbox import OutboxWriter
from littlehorse.outbox.message import Message
from littlehorse.outbox.sender import Sender
from littlehorse.testing import Server
from tests.cli.conftest import Result
from tests.durable.background_workers import served
from tests.durable.values.modules import module_of
from tests.interfaces.samples import ANYTHING, SEEDS_PER_PROGRAM, Sample, Value, program_of, sample_of
from tests.mcp.test_tools import call
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.api.conftest import serving
from tests.web.dashboard.forms.conftest import open_task

YEARLY = "0 0 1 1 *"

Ways = Iterator[tuple[str, Run[object]]]
"""The name of each way, with the run that has got the values by it."""


def use_tool(workflow: str, tool: str, arguments: dict[str, object]) -> None:
    """Calls a tool as an assistant does that may use this workflow."""

    async def use() -> None:
        config = LHConfig()
        server = WorkflowServer(config, (workflow, tool), wait_seconds=0)
        async with mcp.Client(server, raise_exceptions=True) as assistant:
            await call(assistant, tool, **arguments)
        await config.aclose()

    asyncio.run(use())


class Interfaces:
    """Sends the samples of a program. A refusal fails the test, because all values are valid."""

    def __init__(
        self,
        samples: Sequence[Sample],
        program: ModuleType,
        client: Client,
        api: httpx.Client,
        lh: Callable[[str], Result],
    ) -> None:
        self.samples = samples
        self.program = program
        self.client = client
        self.api = api
        self._lh = lh
        self.given = [sample for sample in samples if not sample.is_omitted]
        self.values = {sample.name: program.VALUES[sample.name] for sample in self.given}
        self.json = {sample.name: sample.value.json for sample in self.given}

    def lh(self, command: str, *words: str) -> str:
        done = self._lh(f"{command} {shlex.join(words)}")
        assert done.exit_code == 0, (command, done.err)
        return done.out

    def http(self, path: str, body: object, method: str = "POST") -> None:
        response = self.api.request(method, path, json=body)
        assert response.is_success, (path, response.text)

    def flags(self, flag: str, samples: Sequence[Sample]) -> list[str]:
        return [f"{flag}={sample.name}={sample.text}" for sample in samples]

    def starts_and_jobs(self) -> Ways:
        yield "client start", self.client.start(self.program.started, **self.values)
        yield "client job", self.client.run_task(self.program.job, **self.values)
        for name, command in (("started", "runs start started"), ("task-job", "tasks start job")):
            self.client.start(name, key=f"{name}-by-name", inputs=self.values)
            self.lh(command, f"--id={name}-var", *self.flags("--var", self.given))
            self.lh(command, f"--id={name}-input", "--input", json.dumps(self.json))
            self.http(f"/workflows/{name}/runs?key={name}-http", self.json)
            use_tool(name, name, self.json | {"run_key": f"{name}-tool"})
            for way in ("by-name", "var", "input", "http", "tool"):
                yield f"{name} {way}", self.client.run(f"{name}-{way}")

    def without_functions(self) -> Ways:
        """The ways of a program that knows only names."""
        messages: list[Message] = []
        outbox = OutboxWriter(messages.append)
        sender = Sender(None, DEADLINE_SECONDS)
        with closing(sender.connection), patch("littlehorse.client.starts.job_call.known_task", return_value=None):
            self.client.run_task("job", key="job-by-name", **self.values)
            outbox.workflow("started", key="outbox-start")(**self.values)
            outbox.run_task("job", key="outbox-job", **self.values)
            assert sender.send(dict(enumerate(messages)), {}).refused == {}
        return ((way, self.client.run(way)) for way in ("job-by-name", "outbox-start", "outbox-job"))

    def schedules(self) -> Ways:
        self.client.schedule(self.program.started, YEARLY, key="client", inputs=self.values)
        self.lh("schedules create started --id lh", YEARLY, *self.flags("--var", self.given))
        self.http("/schedules/http", {"workflow": "started", "cron": YEARLY, "inputs": self.json}, "PUT")
        for way in ("client", "lh", "http"):
            yield f"schedule {way}", self.client.run_by_id(self.client.get_schedule(way).run_now().run_id)

    def events(self) -> Ways:
        runs = {way: self.client.start("received") for way in ("client", "lh", "http")}
        runs |= {f"{way} by key": self.client.start("received", inputs={"key": key}) for key, way in enumerate(runs)}
        for sample in self.samples:
            name, value = sample.name, self.program.VALUES[sample.name]
            runs["client"].send_event(name, value)
            self.client.send_event(name, 0, value)
            self.lh("events send --", runs["lh"].id, name, sample.text)
            self.lh("correlated-events send -- 1", name, sample.text)
            self.http(f"/runs/{runs['http'].id}/events/{name}", {"content": sample.value.json})
            self.http(f"/events/{name}", {"key": "2", "content": sample.value.json})
        return ((f"event {way}", run) for way, run in runs.items())

    def requests(self) -> Ways:
        runs = {way: self.waiting("requested") for way in ("client", "lh", "http")}
        for sample in self.samples:
            request = {"id": sample.name, "content": sample.value.json}
            self.lh("events send", runs["lh"].id, f"request-{sample.name}", json.dumps(request))
            self.http(f"/runs/{runs['http'].id}/events/request-{sample.name}", {"content": request})
            runs["client"].request(sample.name, self.program.VALUES[sample.name], timeout=DEADLINE_SECONDS)
        for way, run in runs.items():
            run.send_event("go")
            yield f"request {way}", run

    def answers(self) -> Ways:
        ways = ("client", "lh", "http", "tool", "client draft", "lh draft", "http draft")
        runs = {way: self.client.start("asked") for way in ways}
        tasks = {way: open_task(run) for way, run in runs.items()}
        for verb, suffix in (("complete", ""), ("save", " draft")):
            getattr(tasks[f"client{suffix}"], verb)("ada", self.values)
            self.lh(f"user-tasks {verb} --user ada", tasks[f"lh{suffix}"].id, *self.flags("--result", self.given))
            self.http(f"/user-tasks/{tasks[f'http{suffix}'].id}/{verb}", {"user": "ada", "answers": self.json})
        use_tool("asked", "answer_user_task", {"user_task": tasks["tool"].id, "user": "ada", "answers": self.json})
        for way, run in runs.items():
            if way.endswith("draft"):
                tasks[way].complete("ada", {})
            yield f"answer {way}", run

    def waiting(self, workflow: str, **inputs: object) -> Run[object]:
        run = self.client.start(getattr(self.program, workflow), **inputs)
        eventually(lambda: run.waits_for("go"), "the wait")
        return run

    def correction_in_dashboard(self) -> Ways:
        run = self.waiting("corrected", **self.program.OTHERS)
        with closing(ServerClient(ServerTarget(LHConfig().bootstrap_server))) as pages:
            for sample in self.samples:
                if sample.is_naive_time:  # the label of its field names a zone
                    run.set_variable(sample.name, self.program.VALUES[sample.name])
                    continue
                texts = {sample.name: None if sample.value.json is None else sample.text}
                form = {"request": {"wfRunId": {"id": run.id}, "name": sample.name}, "texts": texts}
                writes.submit(pages, "SetVariable", json.dumps(form).encode(), "ada")
        run.send_event("go")
        yield "corrected dashboard", run

    def corrections(self) -> Ways:
        for workflow, inputs in (("corrected", self.program.OTHERS), ("with_locals", {})):
            runs = {way: self.waiting(workflow, **inputs) for way in ("client", "lh")}
            by_client, by_lh = self.waiting(workflow, **inputs), self.waiting(workflow, **inputs)
            by_client.stop()
            by_lh.stop()
            runs["client rerun"] = by_client.rerun("go", variables=self.program.VALUES)
            printed = self.lh("runs rerun -o json --from go", by_lh.id, *self.flags("--var", self.samples))
            runs["lh runs rerun"] = self.client.run_by_id(json.loads(printed)["id"]["id"])
            for sample in self.samples:
                runs["client"].set_variable(sample.name, self.program.VALUES[sample.name])
                self.lh("variables set --", runs["lh"].id, sample.name, sample.text)
            for way, run in runs.items():
                run.send_event("go")
                yield f"{workflow} {way}", run


@pytest.mark.parametrize(
    "first", [pytest.param(seed, marks=pytest.mark.slow if seed else ()) for seed in range(0, 1000, SEEDS_PER_PROGRAM)]
)
def test_every_way_gives_the_workflow_the_same_value(
    first: int,
    lh_server: Server,
    lh: Callable[[str], Result],
    clocks: Callable[[str], None],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """03/E-5300, 03/E-5301, 03/E-5310, 05/E-5311, 06/E-5320. The oracle is the value as CPython evaluates it."""
    samples = [sample_of(seed) for seed in range(first, first + SEEDS_PER_PROGRAM)]
    # The compiler refuses a default without a zone, unless local time is UTC.
    clocks("UTC" if any(sample.is_omitted and sample.has_naive_time for sample in samples) else "Europe/Berlin")
    program = module_of(program_of(samples), tmp_path)
    monkeypatch.setitem(sys.modules, program.__name__, program)
    names = ("started", "job", "corrected", "with_locals", "received", "requested", "asked")
    differences = []
    with served(lh_server, *(getattr(program, name) for name in names)) as client, serving(lh_server.address) as api:
        send = Interfaces(samples, program, client, api, lh)
        for operation in (
            send.starts_and_jobs,
            send.without_functions,
            send.schedules,
            send.events,
            send.requests,
            send.answers,
            send.corrections,
            send.correction_in_dashboard,
        ):
            for way, run in operation():
                got = run.result(dict[str, str], timeout=DEADLINE_SECONDS)
                for sample in samples:
                    if got.get(sample.name) != (expected := program.show(program.VALUES[sample.name])):
                        where = f"{way}, {sample.name}: {sample.kind.annotation}"
                        differences.append(f"{where} is {got.get(sample.name)}, not {expected}")
    assert not differences, "\n".join(differences)


def test_an_object_with_the_key_value_stays_an_object(
    lh_server: Server, lh: Callable[[str], Result], tmp_path: Path
) -> None:
    """03/E-5301: it looks like the stored form of a parameter without an annotation."""
    reading = Value("{'value': 5}", {"value": 5})
    samples = [Sample("reading", ANYTHING, reading, reading, is_omitted=False)]
    program = module_of(program_of(samples), tmp_path)
    with (
        served(lh_server, program.started, program.job, program.corrected, program.with_locals) as client,
        serving(lh_server.address) as api,
    ):
        send = Interfaces(samples, program, client, api, lh)
        ways = [*send.starts_and_jobs(), *send.schedules(), *send.corrections()]
        ways += [*send.without_functions(), *send.correction_in_dashboard()]
        assert [way for way, run in ways if run.result(timeout=DEADLINE_SECONDS) != {"reading": reading.source}] == []
        with closing(ServerClient(ServerTarget(lh_server.address))) as pages:
            page = view(pages, Query({"id": [send.waiting("corrected", reading=reading.json).id]}))
        (offered_for_editing,) = page["threads"][0]["variables"]
        assert json.loads(offered_for_editing["value"]["text"]) == reading.json
