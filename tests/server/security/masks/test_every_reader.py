"""Runs generated programs with a marker in each kind of secret, and looks for it everywhere (01/MSK-8, MSK-9).

The programs run on a server without authentication. It then restarts with a provider, and each role reads again.
`LH_MARKER_SEEDS=100:110` selects other programs.
"""

from __future__ import annotations

import importlib
import json
import os
import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType

import grpc
import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse._cli.main import main
from littlehorse._web import dashboard_routes as paths
from littlehorse.client import Client, MaskedValue, Run
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.model import SearchWfSpecRequest
from littlehorse.worker import Workers
from tests.server.notifications.receiver import Endpoint, endpoint
from tests.server.security.callers import ADMIN
from tests.server.security.masks.crawler import READING_RPCS, Request, crawl, routes
from tests.server.security.masks.generated_secrets import (
    MARKER,
    SECRET,
    SECRET_VARIABLE,
    SOURCES,
    Program,
    module_text,
    program,
)
from tests.server.security.provider import Provider
from tests.server.security.roles import ROLES
from tests.server.traces.collector import Collector, http_collector
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually
from tests.web.dashboard.conftest import Browser

FURTHER_SEEDS = range(*map(int, os.environ.get("LH_MARKER_SEEDS", "10:20").split(":")))
REQUESTS_PER_RPC = 3
"""How many requests each role repeats in the quick test."""
FAILING_SINKS = ("failure", "business failure", "failure of an agent")


@dataclass
class Installation:
    """A server with the receivers of all that it sends."""

    server: ServerProcess
    collector: Collector
    webhook: Endpoint
    notifications: Endpoint

    def address_of(self, what: str, start: int = 0) -> str:
        """Returns an address that the server has logged at one of its starts."""
        return str(eventually(lambda: re.findall(rf"{what} at (\S+)", self.server.log())[start:], what)[0])


@pytest.fixture
def installation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Installation]:
    with ExitStack() as stack:
        collector, webhook, notifications = map(stack.enter_context, (http_collector(), endpoint(), endpoint()))
        server = ServerProcess(tmp_path / "data", "--shards", "1", "--audit-log", str(tmp_path / "audit.log"))
        server.environment |= collector.environment
        stack.callback(server.kill)
        host, _, port = server.start().rpartition(":")
        for name, value in {"LHC_API_HOST": host, "LHC_API_PORT": port, SECRET_VARIABLE: SECRET}.items():
            monkeypatch.setenv(name, value)
        lh(
            "tenants put default --changes",
            f"webhooks put all {webhook.url}",
            f"notifications put ops {notifications.url}",
        )
        yield Installation(server, collector, webhook, notifications)


def lh(*commands: str) -> None:
    assert [main(shlex.split(command)) for command in commands] == [0] * len(commands)


def finish(client: Client, runs: list[Run]) -> bool:
    """Answers the open forms and the children that wait for a request. Returns whether all runs have ended."""
    for form in client.user_tasks(group="finance"):
        form.complete("ann", {"pin": SECRET} if "unlock" in form.form else {"approved": True})
    for child in client.runs("answer-requests", status="RUNNING"):
        with pytest.raises(MaskedValue):
            child.request("secret", key="only", timeout=DEADLINE_SECONDS)
    return all(run.status() in ("COMPLETED", "ERROR", "EXCEPTION") for run in runs)


def play(module: ModuleType, programs: list[Program]) -> tuple[dict[str, str], str]:
    """Runs the programs. Returns the workflows of all runs by their ids, and what followers have seen."""
    definitions = [module.cut_as_job, *(getattr(module, each.name) for each in programs)]
    deploy(*definitions)
    workers = Workers(definitions)
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(workers), Client() as client:
        runs = [client.start(each.name, key=each.name, inputs=each.inputs) for each in programs]
        eventually(lambda: finish(client, runs), "all runs have ended", 4 * DEADLINE_SECONDS, pause=0.2)
        listeners = list(client.runs("listen"))
        for run in listeners:
            run.wait(DEADLINE_SECONDS)
        for run in (*runs, *listeners):
            assert [event.content for event in run.events("intact")] == [True], f"workers get the secret of {run.id}"
        for each, run in zip(programs, runs, strict=True):
            assert (run.status() == "COMPLETED") == (each.sink not in FAILING_SINKS), each
            if each.sink == "result":
                with pytest.raises(MaskedValue):
                    run.result()
        workflows = {id.name for id in LHConfig().stub().SearchWfSpec(SearchWfSpecRequest(limit=1000)).results}
        everything = [(name, run) for name in workflows for run in client.runs(name)]
        return {run.id: name for name, run in everything}, str([list(run.follow()) for _, run in everything])


def leaks(texts: Mapping[str, bytes]) -> list[str]:
    """Describes each text that has the marker, also in hexadecimal digits."""
    pattern = f"(?s).{{0,150}}({MARKER}|{MARKER.encode().hex()})".encode()
    suspects = {place: text for place, text in texts.items() if re.search(pattern.partition(b"}")[2], text)}
    return [f"{place}: {found[0]!r}" for place, text in suspects.items() if (found := re.search(pattern, text))]


def pages(url: str, runs: Mapping[str, str], token: str | None = None) -> dict[str, bytes]:
    """Returns the bodies of all routes for some runs."""
    browser, headers = Browser(url), {}
    if token is not None:
        own = {"content_type": "application/json", "origin": url.removesuffix("/"), "x_littlehorse_dashboard": "1"}
        login = browser.request("POST", paths.LOGIN, json.dumps({"place": url, "token": token}).encode(), **own)
        headers = {"cookie": login.headers["set-cookie"].partition(";")[0], "authorization": f"Bearer {token}"}
    wanted = {route for id, workflow in runs.items() for route in routes(id, workflow)}
    return {route: browser.request("GET", route, **headers).body for route in wanted}


def sent_by(installation: Installation, last_run: str) -> dict[str, bytes]:
    """Returns what the server has sent and logged, and what its port for probes shows."""
    received = {"webhook": installation.webhook.messages, "notifications": installation.notifications.messages}
    eventually(lambda: any(it["problems"] for it in received["notifications"]), "a failure is reported")
    eventually(lambda: last_run in str(received["webhook"]), "the webhook has got the last change")
    eventually(lambda: last_run.encode() in b"".join(installation.collector.bodies), "the last run has a span")
    server, probes = installation.server, Browser(installation.address_of("probes and metrics are"))
    texts = {name: str(messages).encode() for name, messages in received.items()}
    texts |= {path: probes.request("GET", path).body for path in ("/metrics", "/status", "/readiness")}
    assert b"purchase" in texts["/metrics"]
    audit_log = (server.data_dir.parent / "audit.log").read_bytes()
    return texts | {"spans": b"".join(installation.collector.bodies), "log": server.log().encode(), "audit": audit_log}


def some_of_each_rpc(requests: list[Request]) -> list[Request]:
    """Returns the latest requests of each RPC, which have the most specific ids."""
    return [it for method in READING_RPCS for it in [it for it in requests if it.method is method][-REQUESTS_PER_RPC:]]


@pytest.mark.parametrize(
    ("seeds", "is_thorough"),
    [(range(len(SOURCES)), False), pytest.param(FURTHER_SEEDS, True, marks=pytest.mark.slow)],
    ids=["some", "further"],
)
@pytest.mark.timeout(900)  # its thousands of requests take four minutes on a busy machine
def test_no_reader_finds_a_marker(
    seeds: range,
    is_thorough: bool,
    installation: Installation,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    programs, server = list(map(program, seeds)), installation.server
    (tmp_path / f"secrets_from_{seeds.start}.py").write_text(module_text(programs))
    monkeypatch.syspath_prepend(tmp_path)
    runs, followed = play(importlib.import_module(f"secrets_from_{seeds.start}"), programs)
    lh(*(f"principals put {role} {rights}" for role, rights in ROLES.items() if rights))
    lh("applications grant buying --on-call on-call --deployer deployer --worker team-worker")
    lh("changes --from oldest", "runs start cut-in-child --id last-run --var text=public", "runs cancel last-run")
    lh(*(f"runs {verb} {each.name}" for each in programs for verb in ("describe", "logs")))

    names = {field: set(runs.values()) for field in ("name", "wf_spec", "wf_spec_name")}
    with grpc.insecure_channel(server.address) as channel:
        answers = crawl(channel, names | {"position": ["oldest"], "user_id": ["ann"], "user": ["ann"]})
    answered = [request for request, (is_answered, _) in answers.items() if is_answered]
    expected = {"GetCheckpoint", "GetExternalEvent", "GetWorkflowEvent", "GetInboxTask", "FollowWfRun", "ReadChanges"}
    assert expected <= {request.method.name for request in answered}
    texts = {f"{request.method.name} {request.data!r}": data for request, (_, data) in answers.items()}
    roots = {each.name: each.name for each in programs}  # their pages include those of their children
    texts |= pages(installation.address_of("The dashboard is"), roots) | sent_by(installation, "last-run")
    assert leaks(texts | {"followers": followed.encode(), "lh": capsys.readouterr().out.encode()}) == []
    everything = b"".join(texts.values())
    for readable in (
        b"ConnectionError: *****",
        b"in cut_after_a_failure",
        b"in give_up",
        b"calling with *****",
        b"Berlin",
    ):
        assert readable in everything

    server.terminate()
    with Provider() as provider:
        server.arguments += provider.flags
        with grpc.insecure_channel(server.start()) as channel:
            dashboard = installation.address_of("The dashboard is", start=1)
            # Pages pass the caller's token on, so they can show no more than the RPCs. One run is enough for them.
            one_run = dict([roots.popitem()] if is_thorough else [])
            repeated = answered if is_thorough else some_of_each_rpc(answered)
            for role in (ADMIN, *ROLES):
                replies = {request: request.send(channel, role) for request in repeated}
                texts = {f"{request.method.name} {request.data!r}": data for request, (_, data) in replies.items()}
                assert leaks(texts | pages(dashboard, one_run, role)) == [], role
                if role in (ADMIN, "auditor", "on-call"):
                    assert any(it.method.name == "GetWfRun" and reply[0] for it, reply in replies.items()), role
