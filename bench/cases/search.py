"""Runs the cases `search` and `run_lists`, which query many stored runs, one call after the other.

`search` calls SearchWfRun.
`p50_ms`, `p99_ms`, `max_ms` and `searches` have a prefix: `by_variable_` (also without it) finds one run, `by_status_`
the newest 100, and `next_page_` the next 100.

`run_lists` measures what the queries of an application cost, with few runs and with a hundred times as many.
`NAME_small_ms` and `NAME_large_ms` are the processor time of the server and the client for one query, and `NAME_ratio`
is their quotient. The number of customers stays the same, so each customer has a hundred times as many runs too.
"""

import random
import time
from collections.abc import Callable
from decimal import Decimal

from bench.cases.following import config_of
from bench.contract import INPUT, Contract
from bench.driver import drive
from bench.percentile import spread
from bench.process import family_cpu_seconds, wait_until_idle
from bench.server import running_server
from bench.setting import Setting
from bench.summary import Summary, single_server
from littlehorse.client import Client, Range
from littlehorse.model import LHStatus, SearchWfRunRequest, VariableMatch, VariableValue, WfRunIdList
from littlehorse.workflow import Workflow, WorkflowThread

WF_SPEC = "bench-stored"
PAGE = 100
SEED = 4
DURATION_MAX_S = 20.0
"""Time limit for each kind of search. One that reads every run would take hours."""

ORDERS = "bench-orders"
ROWS = 20
GROWTH = 100
RUNS_PER_CUSTOMER = 50
"""At the small size. Every other order of a customer is large."""
STARTS_PER_BATCH = 5000


def search(setting: Setting) -> Summary:
    """Measures searches by a variable that differs in each run, by status, and for the next page."""
    runs = setting.sizes.search_runs
    data, log = setting.out / "search-data", setting.out / "search-server.log"
    with running_server(data, setting.shards, log, setting.lh) as server, Contract(server.address) as contract:
        contract.put_wf_spec(WF_SPEC, [])
        options: dict[str, object] = {"server": server.address, "wf-spec": WF_SPEC, "variable": INPUT, "in-flight": 256}
        started = drive("start", options | {"count": runs}, setting.driver)
        wait_until_idle(server.process_id)
        numbers = random.Random(SEED)
        completed = SearchWfRunRequest(wf_spec_name=WF_SPEC, status=LHStatus.COMPLETED, limit=PAGE)
        bookmark = contract.search(completed).bookmark

        def by_variable() -> WfRunIdList:
            value = VariableValue(str=f"{numbers.randrange(runs):016x}")
            return contract.search(
                SearchWfRunRequest(wf_spec_name=WF_SPEC, variable_filters=[VariableMatch(var_name=INPUT, value=value)])
            )

        def by_status() -> WfRunIdList:
            return contract.search(completed)

        def next_page() -> WfRunIdList:
            return contract.search(
                SearchWfRunRequest(
                    wf_spec_name=WF_SPEC, limit=PAGE, bookmark=bookmark or None, status=LHStatus.COMPLETED
                )
            )

        figures: Summary = {}
        problems = [] if started["sound"] else [f"only {started['started']} of {runs} runs could be started"]
        for name, call, expected in (
            ("by_variable", by_variable, 1),
            ("by_status", by_status, min(PAGE, runs)),
            ("next_page", next_page, min(PAGE, runs - PAGE)),
        ):
            times, wrong_results = _times_ms(call, setting.sizes.searches, expected)
            figures[f"{name}_searches"] = len(times)
            figures |= {f"{name}_{key}": value for key, value in spread(times, "ms").items()}
            problems += [f"{name}: {wrong_results} searches did not find {expected} runs"] if wrong_results else []
    return (
        figures
        | single_server(setting.shards).as_keys()
        | {
            "runs": runs,
            "p50_ms": figures["by_variable_p50_ms"],
            "p99_ms": figures["by_variable_p99_ms"],
            "starts_per_s": round(started["starts_per_s"], 1),
            "errors": sum(started["errors"].values()),
            "problems": problems,
        }
    )


def _times_ms(call: Callable[[], WfRunIdList], count: int, expected: int) -> tuple[list[float], int]:
    times: list[float] = []
    wrong_results = 0
    end = time.monotonic() + DURATION_MAX_S
    while len(times) < count and (not times or time.monotonic() < end):
        start = time.perf_counter()
        found = call()
        times.append((time.perf_counter() - start) * 1000)
        wrong_results += len(found.results) != expected
    return times, wrong_results


def _order(thread: WorkflowThread) -> None:
    """Completes without a worker, so that many runs are stored quickly."""
    thread.declare_str("customer").searchable()
    thread.declare_str("amount").searchable()


def run_lists(setting: Setting) -> Summary:
    """Measures the newest 20 runs of all customers, of one customer and of a range of amounts, and a count."""
    large = setting.sizes.listed_runs
    small = large // GROWTH
    times: dict[str, list[float]] = {}
    problems = []
    data, log = setting.out / "run-lists-data", setting.out / "run-lists-server.log"
    with running_server(data, setting.shards, log, setting.lh) as server, config_of(server.address) as config:
        config.stub().PutWfSpec(Workflow(ORDERS, _order).compile())
        client = Client(config)
        for numbers in (range(small), range(small, large)):
            _start(client, numbers, customers=small // RUNS_PER_CUSTOMER)
            wait_until_idle(server.process_id, timeout_s=120)
            for name, query in _queries(client, numbers.stop).items():
                if not query():
                    problems.append(f"{name}: the result with {numbers.stop} runs is wrong")
                times.setdefault(name, []).append(_processor_ms(query, server.process_id, setting.sizes.searches))
    figures: Summary = {"runs": large, "errors": len(problems), "problems": problems}
    for name, (before, after) in times.items():
        figures |= {f"{name}_small_ms": before, f"{name}_large_ms": after, f"{name}_ratio": round(after / before, 2)}
    return figures | single_server(setting.shards).as_keys()


def _start(client: Client, numbers: range, customers: int) -> None:
    order = client.workflow(ORDERS)
    amounts = Decimal("9.90"), Decimal("120.00")
    for first in range(0, len(numbers), STARTS_PER_BATCH):
        client.start_many(
            order.prepare(customer=f"c{number % customers}", amount=amounts[number // customers % 2])
            for number in numbers[first : first + STARTS_PER_BATCH]
        )


def _queries(client: Client, runs: int) -> dict[str, Callable[[], bool]]:
    """Returns functions that send a query, and tell whether its result has the right size."""

    def has_full_page(**variables: object) -> bool:
        return len(client.list_runs(ORDERS, limit=ROWS, variables=variables).rows) == ROWS

    return {
        "newest": has_full_page,
        "customer": lambda: has_full_page(customer="c0"),
        "range": lambda: has_full_page(customer="c0", amount=Range(ge=100)),
        "count": lambda: client.count_runs(ORDERS) == runs,
    }


def _processor_ms(query: Callable[[], bool], server_id: int, repetitions: int) -> float:
    before = family_cpu_seconds([server_id]) + time.process_time()
    for _ in range(repetitions):
        query()
    after = family_cpu_seconds([server_id]) + time.process_time()
    return round((after - before) * 1000 / repetitions, 3)
