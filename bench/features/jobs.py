"""Declares the jobs. Each way to do one returns the number of the items that it has handled."""

import asyncio
import contextlib
import json
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from tempfile import mkdtemp
from typing import Any

from bench.features import programs, projects
from bench.features.site import TIMEOUT_S, Site
from bench.server import BenchError
from littlehorse.client import AsyncClient, Range, Run
from littlehorse.model import (
    ExternalEventDefId,
    PutExternalEventRequest,
    RunWfRequest,
    SearchWfRunRequest,
    VariableValue,
    WfRunId,
)

USER = "ada"
POLL_S = 0.1

Way = Callable[[Site, int], int]


@dataclass(frozen=True)
class Job:
    """Something that users do with a number of items."""

    prepare: Callable[[Site, int], object]
    ways: Mapping[str, Way]
    """By the name of the interface. `contract` makes the calls of a published client."""
    uses_up_data: bool = False
    """Whether each way needs a newly prepared server."""
    divisor: int = 1
    """By how much the sizes are divided, for items such as workflows, of which nobody has thousands."""

    def count_for(self, size: int) -> int:
        """Returns the number of the items for a size."""
        return max(size // self.divisor, 1)


def _nothing(site: Site, count: int) -> None:
    pass


def _start_all(site: Site, workflow: Any, count: int) -> list[Run[Any]]:
    return site.client.start_many(site.client.workflow(workflow, key=f"r{it}").prepare(it) for it in range(count))


def _await_all(site: Site, runs: list[Run[Any]]) -> None:
    for run in site.client.as_completed(runs, timeout=TIMEOUT_S):
        run.result()


def _finished_runs(site: Site, count: int) -> None:
    _await_all(site, _start_all(site, programs.quick, count))


def _waiting_runs(site: Site, count: int) -> None:
    _start_all(site, programs.waiting, count)


def _await_count(count: int, look: Callable[[], int], what: str) -> int:
    deadline = time.monotonic() + TIMEOUT_S
    while (found := look()) < count:
        if time.monotonic() > deadline:
            raise BenchError(f"there are only {found} {what}")
        time.sleep(POLL_S)
    return found


def _open_forms(site: Site, count: int) -> list[Run[Any]]:
    runs = _start_all(site, programs.approval, count)
    _await_count(count, lambda: sum(1 for _ in site.client.user_tasks()), "open forms")
    return runs


def _failed_runs(site: Site, count: int) -> None:
    """Lets runs fail, and removes the cause."""
    fix = site.folder / "fix"
    site.client.start_many(site.client.workflow(programs.broken, key=f"r{it}").prepare(str(fix)) for it in range(count))
    _await_count(count, lambda: site.client.count_runs("broken", status="ERROR"), "failed runs")
    fix.touch()


def _signatures(site: Site, count: int) -> None:
    runs = _open_forms(site, count)
    _answer_by_client(site, count)
    _await_all(site, runs)


def _schedules(site: Site, count: int) -> None:
    for number in range(count):
        site.client.schedule(programs.quick, "0 0 1 1 *", key=f"s{number}", inputs={"number": number})


def _long_run(site: Site, count: int) -> None:
    site.client.workflow(programs.long, key="long")(count).result(timeout=TIMEOUT_S)


def _each(call: Callable[[Site, int], object]) -> Way:
    """Returns the way that makes one call for each item, one after the other."""
    return lambda site, count: len([call(site, number) for number in range(count)])


def _start_by_contract(site: Site, number: int) -> object:
    request = RunWfRequest(wf_spec_name="waiting", variables={"number": VariableValue(int=number)})
    return site.config.stub().RunWf(request)


def _send_by_contract(site: Site, number: int) -> object:
    event, content = ExternalEventDefId(name="paid"), VariableValue(int=1)
    request = PutExternalEventRequest(wf_run_id=WfRunId(id=f"r{number}"), external_event_def_id=event, content=content)
    return site.config.stub().PutExternalEvent(request)


def _run_by_asyncio(site: Site, count: int) -> int:
    async def run_all() -> int:
        async with AsyncClient(site.config) as client:
            return len([await (await client.start(programs.quick, it)).result() for it in range(count)])

    return asyncio.run(run_all())


def _ids_by_contract(site: Site, count: int) -> int:
    request, found = SearchWfRunRequest(wf_spec_name="quick", limit=1000), 0
    while True:
        page = site.config.stub().SearchWfRun(request)
        found += len(page.results)
        if not page.HasField("bookmark"):
            return found
        request.bookmark = page.bookmark


def _rows_by_client(site: Site, **filters: Any) -> Iterator[object]:
    cursor = None
    while True:
        page = site.client.list_runs("quick", limit=1000, cursor=cursor, **filters)
        yield from page.rows
        if not (cursor := page.next_cursor):
            return


def _rows_by_lh(site: Site, count: int, *filters: str) -> int:
    return len(json.loads(site.lh("runs", "list", "quick", f"--limit={count}", "--output=json", *filters))["runs"])


def _forms_by_http(site: Site) -> list[Any]:
    return site.http_items(f"/v1/user-tasks?user={USER}&limit=100", "user_tasks")


def _answer_by_client(site: Site, count: int) -> int:
    return len([form.complete(USER, {"approved": True}) for form in list(site.client.user_tasks(user=USER))])


def _answer_by_http(site: Site, count: int) -> int:
    body = {"user": USER, "answers": {"approved": True}}
    return len([site.http(f"/v1/user-tasks/{it['user_task']}/complete", body) for it in _forms_by_http(site)])


def _steps_by_client(site: Site) -> Iterator[Any]:
    return (step for thread in site.client.run("long").story().threads for step in thread.steps)


def _wait_by_http(site: Site, count: int) -> int:
    """Lets a caller wait for each run, loads the dashboard, and then sends the events that end the runs."""
    with contextlib.ExitStack() as stack:
        waiters = [stack.enter_context(site.connect()) for _ in range(count)]
        for number, waiter in enumerate(waiters):
            waiter.request("GET", f"/v1/runs/r{number}?wait=55")
        site.http("/api/view/now")
        for number in range(count):
            site.http(f"/v1/runs/r{number}/events/paid", {"content": 1})
        return sum(json.load(waiter.getresponse()).get("result") == number + 1 for number, waiter in enumerate(waiters))


def _until_repaired(rescue: Way) -> Way:
    def repair(site: Site, count: int) -> int:
        rescue(site, count)
        return _await_count(count, lambda: site.client.count_runs("broken", status="COMPLETED"), "repaired runs")

    return repair


def _rescue_by_lh(site: Site, count: int) -> int:
    """Tries one run, and continues at the highest rate that the server allows."""
    repair = json.loads(site.lh("repairs", "rescue", "broken", "--rate=100", "--output=json"))
    if count > 1:
        site.lh("repairs", "continue", repair["id"], "--wait")
    return count


def _count_by_python(site: Site, number: int) -> object:
    return site.python("-c", "from littlehorse.client import Client; Client().count_runs('quick')")


def _back_up_and_restore(site: Site, count: int) -> int:
    folder = mkdtemp(dir=site.folder)
    site.lh("backups", "create", f"{folder}/backup")
    site.lh("backups", "restore", f"{folder}/backup", f"{folder}/restored")
    return count


def _erase_one(site: Site, count: int) -> int:
    site.lh("erase", "--where", "number=1")
    return site.client.count_runs("quick") + 1


JOBS = {
    "start": Job(
        _nothing,
        {
            "client": _each(lambda site, it: site.client.start(programs.waiting, it)),
            "contract": _each(_start_by_contract),
            "HTTP": _each(lambda site, it: site.http("/v1/workflows/waiting/runs", {"number": it})),
            "Django": Site.start_in_django,
        },
    ),
    "result": Job(
        _nothing,
        {
            "client": _each(lambda site, it: site.client.start(programs.quick, it).result()),
            "asyncio": _run_by_asyncio,
            "HTTP": _each(lambda site, it: site.http("/v1/workflows/quick/runs?wait=30", {"number": it})["result"]),
            "MCP": _each(lambda site, it: site.mcp("tools/call", {"name": "quick", "arguments": {"number": it}})),
        },
    ),
    "event": Job(
        _waiting_runs,
        {
            "client": _each(lambda site, it: site.client.run(f"r{it}").send_event("paid", 1)),
            "contract": _each(_send_by_contract),
            "HTTP": _each(lambda site, it: site.http(f"/v1/runs/r{it}/events/paid", {"content": 1})),
        },
        uses_up_data=True,
    ),
    "waiters": Job(_waiting_runs, {"HTTP": _wait_by_http}),
    "cancel": Job(
        _waiting_runs,
        {
            "client": _each(lambda site, it: site.client.run(f"r{it}").cancel()),
            "HTTP": _each(lambda site, it: site.http(f"/v1/runs/r{it}/cancel", {})),
        },
        uses_up_data=True,
    ),
    "ids": Job(
        _finished_runs,
        {
            "client": lambda site, _: len(list(site.client.runs("quick"))),
            "contract": _ids_by_contract,
            "lh": lambda site, count: len(site.lh("runs", "list", "quick", "--ids", f"--limit={count}").split()),
        },
    ),
    "rows": Job(
        _finished_runs,
        {
            "client": lambda site, _: len(list(_rows_by_client(site))),
            "HTTP": lambda site, _: len(site.http_items("/v1/workflows/quick/runs?limit=100", "runs")),
            "lh": _rows_by_lh,
        },
    ),
    "range": Job(
        _finished_runs,
        {
            "client": lambda site, _: len(list(_rows_by_client(site, variables={"number": Range(ge=0)}))),
            "HTTP": lambda site, _: len(site.http_items("/v1/workflows/quick/runs?limit=100&var.number:ge=0", "runs")),
            "lh": lambda site, count: _rows_by_lh(site, count, "--var=number>=0"),
        },
    ),
    "forms": Job(
        _open_forms,
        {
            "client": lambda site, _: len(list(site.client.user_tasks(user=USER))),
            "HTTP": lambda site, _: len(_forms_by_http(site)),
        },
    ),
    "answer": Job(_open_forms, {"client": _answer_by_client, "HTTP": _answer_by_http}, uses_up_data=True),
    "signatures": Job(
        _signatures,
        {
            "HTTP": lambda site, _: len(site.http_items("/v1/signatures?limit=100", "signatures")),
            "lh": lambda site, _: len(json.loads(site.lh("signatures", "export", "--output=json"))["signatures"]),
        },
    ),
    "schedules": Job(
        _schedules,
        {
            "client": lambda site, _: len(list(site.client.schedules("quick"))),
            "HTTP": lambda site, _: len(site.http("/v1/schedules?workflow=quick")["schedules"]),
            "lh": lambda site, _: site.lh("schedules", "list", "quick").count("0 0 1 1 *"),
        },
    ),
    "steps": Job(
        _long_run,
        {
            "client": lambda site, _: sum(it.name == "book" for it in _steps_by_client(site)),
            "lh": lambda site, _: site.lh("steps", "list", "long").count("book"),
        },
    ),
    "repair": Job(
        _failed_runs,
        {
            "client": _until_repaired(_each(lambda site, it: site.client.run(f"r{it}").rescue())),
            "HTTP": _until_repaired(_each(lambda site, it: site.http(f"/v1/runs/r{it}/rescue", {}))),
            "lh": _until_repaired(_rescue_by_lh),
        },
        uses_up_data=True,
    ),
    "command": Job(
        _nothing,
        {"client": _each(_count_by_python), "lh": _each(lambda site, _: site.lh("runs", "count", "quick"))},
        divisor=30,
    ),
    "deploy": Job(
        projects.write,
        {"client": projects.deploy_by_python, "lh": projects.deploy_by_lh},
        uses_up_data=True,
        divisor=30,
    ),
    "worker": Job(
        projects.write_and_deploy,
        {"client": projects.work_by_python, "lh": projects.work_by_lh},
        uses_up_data=True,
        divisor=30,
    ),
    # `lh deploy` comes second, so that it finds the same edit.
    "reload": Job(projects.develop, {"lh dev": projects.edit_and_reload, "lh": projects.deploy_by_lh}, divisor=30),
    "tests": Job(
        projects.write_tests,
        {
            "world": partial(projects.run_tests, "test_in_world"),
            "lh_server": partial(projects.run_tests, "test_on_server"),
        },
        divisor=30,
    ),
    "backup": Job(_finished_runs, {"lh": _back_up_and_restore}),
    "erase": Job(_finished_runs, {"lh": _erase_one}),
}
