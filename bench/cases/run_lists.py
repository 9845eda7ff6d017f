"""Runs the case `run_lists`: what the queries of an application cost, with few runs and with a hundred times as many.

`NAME_small_ms` and `NAME_large_ms` are the processor time of the server and the client for one query, and `NAME_ratio`
is their quotient. The number of customers stays the same, so each customer has a hundred times as many runs too.
"""

import time
from collections.abc import Callable
from decimal import Decimal

from bench.cases.following import config_of
from bench.process import family_cpu_seconds, wait_until_idle
from bench.server import running_server
from bench.setting import Setting
from bench.summary import Summary, single_server
from littlehorse.client import Client, Range
from littlehorse.workflow import Workflow, WorkflowThread

WF_SPEC = "bench-orders"
PAGE = 20
GROWTH = 100
RUNS_PER_CUSTOMER = 50
"""At the small size. Every other order of a customer is large."""
STARTS_PER_BATCH = 5000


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
        config.stub().PutWfSpec(Workflow(WF_SPEC, _order).compile())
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
    order = client.workflow(WF_SPEC)
    amounts = Decimal("9.90"), Decimal("120.00")
    for first in range(0, len(numbers), STARTS_PER_BATCH):
        client.start_many(
            order.prepare(customer=f"c{number % customers}", amount=amounts[number // customers % 2])
            for number in numbers[first : first + STARTS_PER_BATCH]
        )


def _queries(client: Client, runs: int) -> dict[str, Callable[[], bool]]:
    """Returns functions that send a query, and tell whether its result has the right size."""

    def has_full_page(**variables: object) -> bool:
        return len(client.list_runs(WF_SPEC, limit=PAGE, variables=variables).rows) == PAGE

    return {
        "newest": has_full_page,
        "customer": lambda: has_full_page(customer="c0"),
        "range": lambda: has_full_page(customer="c0", amount=Range(ge=100)),
        "count": lambda: client.count_runs(WF_SPEC) == runs,
    }


def _processor_ms(query: Callable[[], bool], server_id: int, repetitions: int) -> float:
    before = family_cpu_seconds([server_id]) + time.process_time()
    for _ in range(repetitions):
        query()
    after = family_cpu_seconds([server_id]) + time.process_time()
    return round((after - before) * 1000 / repetitions, 3)
