"""A secret from any source is in no response, download, log of the server, span or notification.

`LH_SECRET_SEEDS=0-500` selects other workflows.
"""

from __future__ import annotations

import importlib
import json
import os
import re
from contextlib import closing
from pathlib import Path
from typing import Any

import grpc
import httpx
import pytest

from littlehorse._cli.main import main
from littlehorse._runs.story.run_data import fetch_source
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.process import WebSettings
from littlehorse.client import Client, Run
from littlehorse.model import GetLatestWfSpecRequest, WfRunId
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.server.notifications.receiver import receiver
from tests.server.security.readable_data import caller_on, readable_data
from tests.server.traces.collector import Collector
from tests.server.traces.planted_secrets import SOURCES, Planted, module_text, planted
from tests.support.driver import DEADLINE_SECONDS, eventually

FIRST, LAST = map(int, os.environ.get("LH_SECRET_SEEDS", f"0-{2 * len(SOURCES)}").split("-"))


def finish(client: Client, web: httpx.Client, module: Any, each: Planted) -> Run:
    """Starts a run, gives it its secret, and waits for its end."""
    value, name = module.SECRETS[each.name], each.name
    run = client.workflow(getattr(module, name), key=name)(*([value] if each.source == "input" else []))
    if each.source in ("event", "handler"):
        run.send_event(name, value)
    elif each.source == "request":
        assert run.request(name, value, timeout=DEADLINE_SECONDS) == 7
    elif each.source == "answer":
        [task] = eventually(lambda: list(run.user_tasks()), "the user task exists")
        task.save("ann", {"pin": value})
        assert json.dumps(value) in web.get(f"v1/user-tasks/{task.id}").text, "the form has its draft"
        task.complete("ann", {"pin": value})
    elif each.source.startswith("prefill"):
        [task] = eventually(lambda: list(client.user_tasks(group="clerks")), "the user task exists")
        assert json.dumps(value) in web.get(f"v1/user-tasks/{task.id}").text, "the clerk sees it"
        task.complete("ann", {"pin": value})
    elif each.source == "correction":
        eventually(lambda: run.waits_for(name), "the run waits")
        run.set_variable("secret", value)
        run.send_event(name, True)
    run.wait(DEADLINE_SECONDS)
    return run


def pages_of(web: httpx.Client, runs: list[Run], capsys: pytest.CaptureFixture[str]) -> dict[str, str]:
    """Returns what the dashboard, the HTTP API and `lh` show."""
    paths = ["v1/openapi.json", "api/view/now", "api/view/runs", "api/view/events", "v1/user-tasks?list=done&user=ann"]
    for run in runs:
        paths += [f"api/{view}?id={run.id}" for view in ("download/run", "view/run", "view/calls")]
        paths += [f"api/download/runs?workflow={run.id}", f"v1/runs/{run.id}"]
        paths += [f"api/view/workflow?name={run.id}"]
        assert main(["runs", "describe", run.id]) == main(["workflows", "get", run.id, "-o", "json"]) == 0
    return {path: web.get(path).raise_for_status().text for path in paths} | {"lh": capsys.readouterr().out}


@pytest.mark.parametrize(
    "seeds", [range(0, len(SOURCES), 2), pytest.param(range(FIRST, LAST), marks=pytest.mark.slow)], ids=["some", "all"]
)
def test_a_planted_secret_is_found_nowhere(
    seeds: range,
    server: Server,
    collector: Collector,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """01/MSK-5, MSK-7, 03/E-1285, E-1286, E-1287, E-1370, E-1371."""
    workflows = [planted(seed) for seed in seeds]
    (tmp_path / "planted_workflows.py").write_text(module_text(workflows))
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("planted_workflows")
    module.SECRETS |= {it.name: module.Card(**it.value) if type(it.value) is dict else it.value for it in workflows}
    web = serve_with(WebSettings(ServerTarget(server.address), "127.0.0.1:0"))
    with (
        closing(web),
        httpx.Client(base_url=web.url, timeout=DEADLINE_SECONDS, trust_env=False) as pages,
        served(server, *(getattr(module, each.name) for each in workflows)) as client,
        receiver() as (url, messages),
        grpc.insecure_channel(server.address) as channel,
    ):
        assert main(["tenants", "put", "default", "--changes"]) == main(["notifications", "put", "ops", url]) == 0
        early = [each for each in workflows if each.source == "early event"]
        for each in early:
            client.run(each.name).send_event(each.name, module.SECRETS[each.name], if_missing="keep")
        for each in (each for each in workflows if each.source == "correlated event"):
            client.send_event(each.name, each.name, module.SECRETS[each.name])
        before = readable_data(caller_on(channel), *(WfRunId(id=each.name) for each in early))
        runs = [finish(client, pages, module, each) for each in workflows]
        texts = readable_data(caller_on(channel)) | pages_of(pages, runs, capsys) | {"before": str(before)}
        specs = [caller_on(channel)("GetLatestWfSpec", GetLatestWfSpecRequest(name=it.name)) for it in workflows]
        texts["sources"] = str([fetch_source(caller_on(channel), each.id) for each in specs])
        eventually(lambda: any(message["problems"] for message in messages), "a failure is reported")
        eventually(lambda: runs[-1].id.encode() in b"".join(collector.bodies), "the last run has a span")
    texts |= {"log": server.log(), "spans": str(collector.bodies), "notifications": str(messages)}
    found = {
        each.name: f"{each.name} ({each.source}) in {place}: {text[max(it.start() - 80, 0) : it.end() + 20]!r}"
        for each in workflows
        for place, text in texts.items()
        if (it := re.search("|".join(each.patterns), text))
    }
    assert not found, "\n".join(found.values())
    assert "is refused" in texts["GetTaskRun"]
    assert not re.search("is not a valid|cannot be", texts["GetWfRun"]), "each secret has reached its workflow"
