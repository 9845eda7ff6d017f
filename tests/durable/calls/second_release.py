"""Gives the open runs of generated programs a second release and a rotated key, and compares them with plain Python.

Each value of a run must be what the first release computes: with the first key, or after the wait with either key.
"""

import contextlib
import io
import json
import os
import re
import sys
from collections.abc import Iterator, Sequence
from operator import contains
from pathlib import Path
from unittest import mock

from littlehorse._cli.main import main
from littlehorse._web.in_process import serve
from littlehorse.client import Client, ClientError
from littlehorse.model import ListNodeRunsRequest, ListTaskRunsRequest, ListVariablesRequest, WfRunId
from tests.durable.calls.company import LH, Company, company_in
from tests.durable.calls.comparison import ROLES, SECRET, Verdicts
from tests.durable.calls.retained_settings import RetainedSettings
from tests.support.driver import eventually
from tests.web.dashboard.conftest import Browser

_DECLINED = re.compile("(The run holds|This worker cannot|The worker's code has no|The state of the run).*")


def compare_releases(seeds: Sequence[int], folder: Path) -> Verdicts:
    programs = {seed: RetainedSettings(seed) for seed in seeds}
    of_deployer, first, second = (
        {f"SHOP_KEY_{seed}": f"{SECRET}-{role}-{seed}." for seed in seeds} for role in ("ci", "first", "second")
    )
    verdicts = Verdicts()
    with company_in(folder) as company, company.client() as client, _browsing(company) as browser:
        _write(company, programs, edited=set())
        before, after = (_in_python(company, seeds, variables) for variables in (first, second))
        company.deploy(**of_deployer)
        with company.working(**first):
            runs = {seed: client.start(f"flow-{seed}", key=f"seed-{seed}") for seed in seeds}
            shown = {}
            for seed in seeds:
                _wait(client, seed, verdicts, until="waits for event")
                shown[seed] = _shown(company, browser, seed)
        _release(company, programs, of_deployer, verdicts)
        with company.working(**second, SHOP_BANKS="us eu"):
            for run in runs.values():
                if run.status() == "RUNNING":
                    run.send_event("go")
            for seed in seeds:
                result = _wait(client, seed, verdicts)
                allowed = [before[seed][:1], *zip(before[seed][1:], after[seed][1:], strict=True)]
                if result is not None and not (len(result) == len(allowed) and all(map(contains, allowed, result))):
                    verdicts.wrong[seed] = f"{result} instead of {allowed}"
                if SECRET in shown[seed] + _shown(company, browser, seed):
                    verdicts.wrong[seed] = "it shows a secret"
        assert SECRET not in company.worker_log()
        if company.has_stored(f"{SECRET}-ci"):
            stored = (seed for seed in seeds if company.has_stored(f"{SECRET}-ci-{seed}."))
            verdicts.wrong |= dict.fromkeys(stored, "it stores the deployer's secret")
    for found in (verdicts.wrong, verdicts.refused):
        found |= {seed: f"{programs[seed].kind}: {text}" for seed, text in found.items()}
    return verdicts


def _write(company: Company, programs: dict[int, RetainedSettings], edited: set[int]) -> None:
    modules = {f"seed_{seed}": program.source(seed in edited) for seed, program in programs.items()}
    company.write({**modules, "app": "".join(f"from shop.{name} import flow as {name}\n" for name in modules)})


def _in_python(company: Company, seeds: Sequence[int], variables: dict[str, str]) -> dict[int, list[str]]:
    printed = company.run(sys.executable, "-P", ROLES, "oracle", *map(str, seeds), variables=variables).stdout
    return {int(seed): result for seed, result in json.loads(printed).items()}


def _release(
    company: Company, programs: dict[int, RetainedSettings], variables: dict[str, str], verdicts: Verdicts
) -> None:
    """Deploys all edits by force, and takes back the breaking changes of fees. Loops must survive even those."""
    _write(company, programs, edited=set(programs))
    warnings = company.run(LH, "deploy", "--force", "shop.app", variables=variables).stderr
    broken = set(map(int, re.findall(r"of flow-(\d+), used by", warnings)))
    verdicts.wrong |= {seed: "a harmless release was refused" for seed in broken if not programs[seed].edits_data}
    _write(company, programs, edited={seed for seed in programs if programs[seed].is_loop or seed not in broken})


def _wait(client: Client, seed: int, verdicts: Verdicts, until: str = "") -> list[str] | None:
    """Returns the result of a run; None if it has reached a text, has failed, or waits for another worker."""
    run = client.run(f"seed-{seed}")

    def is_resting() -> bool | None:
        explanation = str(run.explain())
        if declined := _DECLINED.search(explanation):
            verdicts.refused[seed] = declined[0]
        return bool(declined or (until and until in explanation)) or None

    eventually(lambda: run.status() != "RUNNING" or is_resting(), f"seed {seed}", 300, 0.3)
    try:
        return None if run.status() == "RUNNING" else list(run.result())
    except ClientError as error:
        verdicts.wrong[seed] = repr(error)
        return None


@contextlib.contextmanager
def _browsing(company: Company) -> Iterator[Browser]:
    dashboard = serve("127.0.0.1:0", "{LHC_API_HOST}:{LHC_API_PORT}".format_map(company.settings))
    assert dashboard is not None
    with contextlib.closing(dashboard):
        yield Browser(dashboard.url)


def _shown(company: Company, browser: Browser, seed: int) -> str:
    """Returns the description and the page of a run, and the records from which other commands and pages are made."""
    id = WfRunId(id=f"seed-{seed}")
    with mock.patch.dict(os.environ, company.settings), contextlib.redirect_stdout(io.StringIO()) as printed:
        main(["runs", "describe", id.id])
    assert f"flow-{seed}" in printed.getvalue()
    stub = company.config.stub()
    records = [
        stub.GetWfRun(id),
        stub.ListVariables(ListVariablesRequest(wf_run_id=id)),
        stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=id)),
        stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=id, limit=1_000)),
    ]
    page = [browser.view(view, id=id.id) for view in ("run", "calls", "log")]
    return printed.getvalue() + str(page) + str([record.SerializeToString() for record in records])
