"""Lists the sizes that a user chooses, each with the work that is measured at that size."""

import itertools
import subprocess
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any

from bench.server import BenchError
from bench.sweep import programs
from littlehorse.client import Client, Range, Run

RESULT_SECONDS = 1_800
DOCUMENT_RUNS = 16
DOCUMENT_KILOBYTES_AT_ONCE = 4096
"""More would overload a slow worker, whose activations then miss their reports and send their values again."""
PROBE_RUNS = 50
"""Number of the runs whose cost is measured beside many others."""

Work = Callable[[], object]

_WORKFLOW_SOURCE = """
from decimal import Decimal
from pydantic import BaseModel
from littlehorse.durable import task, workflow

class Order(BaseModel):
    amount: Decimal
    items: list[str]

@task(retries=3)
async def charge_NUMBER(amount: Decimal) -> str:
    return str(amount)

@task(retries=3)
async def ship_NUMBER(item: str) -> str:
    return item

@workflow
async def order_NUMBER(order: Order) -> str:
    receipt = await charge_NUMBER(order.amount * 2)
    labels = []
    for item in order.items:
        labels.append((await ship_NUMBER(item)).upper())
    return receipt + " WORD ".join(labels)
"""


@dataclass
class Trial:
    """The server of one row, which keeps what the smaller sizes have stored."""

    client: Client
    lh: Sequence[str]
    measured_lh: Sequence[str]
    """The words that start `lh` as a part of the measured work."""
    folder: Path
    environment: Mapping[str, str]
    stored: Counter[str] = field(default_factory=Counter)
    """Number of the runs that stay in the background, by workflow."""
    numbers: "itertools.count[int]" = field(default_factory=itertools.count)
    uncounted: Callable[[], AbstractContextManager[object]] = nullcontext
    """Surrounds a long preparation, which callgrind would slow down."""

    def start(self, workflow: Any, inputs: list[dict[str, Any]]) -> list[Run[Any]]:
        """Starts a run with each of these inputs."""
        starter = self.client.workflow(workflow)
        return list(self.client.start_many(starter.prepare(**each) for each in inputs))

    def fill(self, workflow: Any, count: int, inputs: Callable[[int], dict[str, Any]]) -> None:
        """Starts runs until there are `count` in the background."""
        if missing := range(self.stored[workflow.name], count):
            with self.uncounted():
                self.start(workflow, list(map(inputs, missing)))
        self.stored[workflow.name] = count


@dataclass(frozen=True)
class Row:
    """A size, which is doubled from `smallest` to `largest`."""

    unit: str
    """The unit of work whose cost must not jump."""
    smallest: int
    largest: int
    prepare: Callable[[Trial, int], Work]
    units: Callable[[int], float] = float
    """Returns the units of work at a size."""

    @property
    def sizes(self) -> list[int]:
        """All its sizes."""
        return [self.smallest << step for step in range((self.largest // self.smallest).bit_length())]


def _require(found: object, expected: object) -> None:
    if found != expected:
        raise BenchError(f"a result is {found!r} instead of {expected!r}")


def _await_all(runs: list[Run[Any]], expected: object) -> None:
    for run in runs:
        _require(run.result(timeout=RESULT_SECONDS), expected)


def _documents(trial: Trial, kilobytes: int) -> Work:
    size = kilobytes * 1000
    at_once = min(DOCUMENT_RUNS, DOCUMENT_KILOBYTES_AT_ONCE // kilobytes)

    def work() -> None:
        for _ in range(DOCUMENT_RUNS // at_once):
            _await_all(trial.start(programs.ingest, [{"size": size}] * at_once), size)

    return work


def _one_run(workflow: Any, trial: Trial, size: int) -> Work:
    return lambda: _await_all([trial.client.start(workflow, size)], size)


def _sale(number: int) -> dict[str, Any]:
    return {"customer": f"c{number % 2}", "amount": Decimal(number * 7919 % 100_003) / 100}


def _beside_stored_runs(trial: Trial, size: int) -> Work:
    def work() -> None:
        _await_all(trial.start(programs.record_sale, [{"customer": "new", "amount": Decimal(1)}] * PROBE_RUNS), None)
        _require(len(trial.client.list_runs(programs.record_sale, variables={"customer": "c0"}, limit=20).rows), 20)

    trial.fill(programs.record_sale, size, _sale)
    return work


def _range(trial: Trial, size: int) -> Work:
    """Lists and counts the larger sales of a customer, as in the manual."""
    variables = {"customer": "c0", "amount": Range(ge=500)}
    expected = sum(sale["customer"] == "c0" and sale["amount"] >= 500 for sale in map(_sale, range(size)))

    def work() -> None:
        _require(len(trial.client.list_runs(programs.record_sale, variables=variables, limit=20).rows), 20)
        _require(trial.client.count_runs(programs.record_sale, variables=variables), expected)

    trial.fill(programs.record_sale, size, _sale)
    _await_all(trial.start(programs.record_sale, [{"customer": "last", "amount": Decimal(1)}]), None)
    return work


def _beside_open_runs(trial: Trial, size: int) -> Work:
    def work() -> None:
        runs = trial.start(programs.await_payment, [{}] * PROBE_RUNS)
        for run in runs:
            run.send_event("sweep-paid", 7)
        _await_all(runs, 7)

    trial.fill(programs.await_payment, size, lambda _: {})
    return work


def _waiting_events(trial: Trial, size: int) -> Work:
    def work() -> None:
        run = trial.client.start(programs.read_backlog, size)
        for _ in range(size):
            run.send_event("sweep-item", 4)
        run.send_event("sweep-begin", 0)
        _await_all([run], size)

    return work


def _beside_open_forms(trial: Trial, size: int) -> Work:
    def work() -> None:
        group = f"team-{next(trial.numbers)}"
        runs = trial.start(programs.await_approval, [{"group": group}] * PROBE_RUNS)
        answered = 0
        while answered < PROBE_RUNS:
            for form in list(trial.client.user_tasks(group=group)):
                form.complete("ann", {"is_approved": True})
                answered += 1
        _await_all(runs, True)

    trial.fill(programs.await_approval, size, lambda _: {"group": "others"})
    return work


def _reload(trial: Trial, size: int) -> Work:
    """Deploys workflows again, after one word in one of them has changed."""
    source = trial.folder / "sweep_shop.py"
    modules = trial.folder / "sweep_orders"
    modules.mkdir(exist_ok=True)
    (modules / "__init__.py").touch()
    source.write_text("".join(f"from sweep_orders.m{number} import order_{number}\n" for number in range(size)))

    def deploy(lh: Sequence[str], changed: range, word: str) -> None:
        for number in changed:
            text = _WORKFLOW_SOURCE.replace("NUMBER", str(number)).replace("WORD", word)
            (modules / f"m{number}.py").write_text(text)
        command = [*lh, "deploy", source.name]
        done = subprocess.run(command, cwd=trial.folder, env=trial.environment, capture_output=True, text=True)
        if done.returncode:
            raise BenchError(f"lh deploy failed: {done.stdout}{done.stderr}")

    with trial.uncounted():
        deploy(trial.lh, range(size), "and")
    return lambda: deploy(trial.measured_lh, range(1), f"word {next(trial.numbers)}")


def _probe_runs(_: int) -> float:
    return PROBE_RUNS


ROWS = {
    "value": Row("kB", 1, 2048, _documents, lambda kilobytes: kilobytes * DOCUMENT_RUNS),
    "steps": Row("step", 64, 8192, partial(_one_run, programs.count_up)),
    "list": Row("step", 32, 1024, partial(_one_run, programs.grow_list)),
    "dict": Row("step", 32, 1024, partial(_one_run, programs.grow_dict)),
    "text": Row("step", 32, 1024, partial(_one_run, programs.grow_text)),
    "fan_out": Row("task", 32, 4096, partial(_one_run, programs.spread)),
    "children": Row("child", 32, 2048, partial(_one_run, programs.spread_children)),
    "stored_runs": Row("new run", 1000, 64_000, _beside_stored_runs, _probe_runs),
    "range": Row("stored run", 1875, 60_000, _range),
    "open_runs": Row("new run", 1000, 64_000, _beside_open_runs, _probe_runs),
    "events": Row("event", 32, 1024, _waiting_events),
    "forms": Row("new form", 250, 16_000, _beside_open_forms, _probe_runs),
    "workflows": Row("workflow", 25, 200, _reload),
}
