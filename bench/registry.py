"""Lists all cases by name: how each is run, whether a plain `make bench` runs it, and its most important figures."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial

from bench import traces
from bench.cases import (
    abuse,
    archive,
    cluster,
    dashboard,
    disk,
    dormant,
    events,
    following,
    growth,
    large_values,
    lifecycle,
    limits,
    machine,
    many_servers,
    overload,
    recovery,
    scaling,
    search,
    security,
    threads,
    throughput,
    tree,
    unit_costs,
    workers,
)
from bench.compiled import cases as compiled
from bench.compiled.versions import deploy_check
from bench.peers import native, production, python, sizing
from bench.server import BenchError
from bench.setting import Setting
from bench.summary import Durability, Summary
from bench.web import cases as web
from bench.web.http_starts import http_starts


@dataclass(frozen=True)
class Figure:
    """A figure of a case, for the table and for comparisons."""

    key: str
    unit: str
    is_better_high: bool = False


@dataclass(frozen=True)
class Case:
    """A case of the bench."""

    run: Callable[[Setting], Summary]
    figures: tuple[Figure, ...]
    """Figures for comparisons, the most important one first."""
    is_quick: bool = True
    """Whether it is part of a plain `make bench`."""


SPEED = (Figure("tasks_per_s", "tasks/s", True), Figure("server_cpu_us_per_task", "µs"), Figure("p50_ms", "ms"))
DELAY = (Figure("p50_ms", "ms"), Figure("p99_ms", "ms"))
LIFE = (Figure("server_cpu_us_per_run", "µs"), *DELAY)
WORKER = (Figure("tasks_per_s", "tasks/s", True), Figure("worker_cpu_us_per_task", "µs"))
CLIENT = (Figure("jobs_per_s", "jobs/s", True), Figure("client_cpu_us_per_job", "µs"))
RUNS = (Figure("runs_per_s", "runs/s", True), Figure("worker_cpu_ms", "ms"), Figure("server_cpu_ms", "ms"))
AGAINST_PEERS = (Figure("runs_ratio_to_restate", "", True), Figure("runs_ratio_to_dbos", "", True), *RUNS, *DELAY)
AGAINST_RESTATE = (Figure("runs_ratio_to_restate", "", True), *RUNS)
AGAINST_PLAIN = (Figure("runs_ratio_to_plain", "", True), *RUNS)
UNKNOWN = Durability(fsync=False, shards=0, replication_factor=0)
"""Durability of a case that could not be run."""
NODES = ("task", "nop", "assign", "sleep", "condition", "threads")


def _driven(name: str) -> Callable[[Setting], Summary]:
    """Returns a case of the load driver that runs by itself, as comparisons need it."""
    return lambda setting: throughput.measure([name], setting)[name]


CASES: dict[str, Case] = {
    "transport": Case(_driven("transport"), SPEED),
    "chain10": Case(_driven("chain10"), SPEED),
    "chain10_1": Case(_driven("chain10_1"), SPEED),
    "chain10_512": Case(_driven("chain10_512"), SPEED),
    "chain10_session": Case(_driven("chain10_session"), SPEED),
    "schedule_latency": Case(_driven("schedule_latency"), DELAY),
    "schedule_latency_half": Case(_driven("schedule_latency_half"), DELAY),
    "disk": Case(disk.disk, DELAY),
    "machine_apply": Case(machine.machine_apply, tuple(Figure(f"{name}_ns_per_node", "ns") for name in NODES)),
    "flush": Case(machine.flush, (Figure("flush_us_per_task", "µs"), Figure("puts_per_task", ""))),
    "published_python_client": Case(workers.published, WORKER),
    "own_python_worker": Case(workers.own, WORKER),
    "submit_loop": Case(partial(workers.client, "loop"), CLIENT),
    "submit_bulk": Case(partial(workers.client, "bulk"), CLIENT),
    "job_result": Case(partial(workers.client, "result"), (Figure("p50_ms", "ms"), *CLIENT)),
    "search": Case(search.search, DELAY),
    "run_lists": Case(search.run_lists, (Figure("newest_ratio", ""), Figure("customer_ratio", "")), is_quick=False),
    "fork_join": Case(lifecycle.fork_join, LIFE),
    "user_task": Case(lifecycle.user_task, LIFE),
    "event": Case(events.event, (*DELAY, Figure("memory_bytes_per_caller", "B"))),
    "large_values": Case(large_values.large_values, (Figure("written_bytes", "B"), Figure("peak_memory_bytes", "B"))),
    "tree": Case(tree.tree, (Figure("start_cost_ratio", ""), Figure("end_cost_ratio", "")), is_quick=False),
    "dormant": Case(
        dormant.dormant,
        (
            Figure("memory_bytes_per_run", "B"), Figure("disk_bytes_per_run", "B"),
            Figure("start_up_s", "s"), Figure("wake_late_max_ms", "ms"),
        ),
    ),
    "stored": Case(dormant.stored, (Figure("disk_bytes_per_run", "B"), Figure("start_up_s", "s"))),
    "recovery": Case(recovery.recovery, (Figure("s_per_gb", "s/GB"), Figure("s_per_million_commands", "s"))),
    "overload": Case(
        overload.overload, (Figure("kept", "", True), Figure("tasks_per_s", "tasks/s", True), Figure("p99_ms", "ms"))
    ),
    "abuse": Case(
        abuse.abuse,
        (Figure("worst_p99_ratio", ""), Figure("worst_p99_ratio_to_elsewhere", ""), Figure("peak_memory_bytes", "B")),
        is_quick=False,
    ),
    "tls": Case(security.tls, (Figure("ratio_to_plain", "", True), *SPEED)),
    "acl": Case(security.acl, (Figure("ratio_to_open", "", True), *SPEED)),
    "dashboard": Case(
        dashboard.dashboard, (Figure("ratio_to_none", "", True), Figure("now_ms", "ms"), Figure("runs_ms", "ms"))
    ),
    "web_process": Case(web.web_process, (Figure("worst_ratio", ""), Figure("saturated_p50_ms", "ms"))),
    "http_starts": Case(
        http_starts, (Figure("ratio_to_empty", "", True), Figure("web_cpu_us_per_start", "µs"))
    ),
    "following": Case(
        following.following, (Figure("ratio_to_none", "", True), Figure("report_p50_ms", "ms"), *SPEED)
    ),
    "limited": Case(limits.limited, (Figure("ratio_to_unlimited", "", True), *SPEED)),
    "flood": Case(limits.flood, (Figure("ratio_to_idle", ""), Figure("p50_ms", "ms"))),
    "archived": Case(archive.archived, (Figure("ratio_to_plain", "", True), *SPEED)),
    "traced": Case(
        traces.traced, (Figure("ratio_to_plain", "", True), Figure("dead_ratio_to_plain", "", True), *SPEED)
    ),
    "compiled_chain": Case(compiled.chain, (Figure("ratio_to_builder", "", True), *SPEED)),
    "compiled_growth": Case(compiled.growth, (Figure("worst_growth", ""),), is_quick=False),
    "compile_time": Case(compiled.compile_time, (Figure("compile_s", "s"),)),
    "deploy_check": Case(deploy_check, (Figure("check_s", "s"),), is_quick=False),
    "cluster": Case(cluster.cluster, (Figure("three_to_one", "", True), *SPEED)),
    "threads": Case(threads.threads, (Figure("two_to_one", "", True), *SPEED)),
    "many_threads": Case(threads.many_threads, (Figure("cpu_ratio_to_one", ""), *SPEED), is_quick=False),
    "split": Case(
        scaling.split, (Figure("ratio_to_created", "", True), Figure("longest_call_ms", "ms")), is_quick=False
    ),
    "move": Case(scaling.move, (Figure("longest_call_ms", "ms"), Figure("move_s", "s")), is_quick=False),
    "six_servers": Case(scaling.six_servers, (Figure("cpu_ratio_to_three", ""), *SPEED), is_quick=False),
    "many_servers": Case(
        many_servers.many_servers,
        (Figure("idle_percent", "%"), Figure("idle_max_percent", "%"), Figure("search_ratio", "")),
        is_quick=False,
    ),
    "peers": Case(native.peers, SPEED, is_quick=False),
    "order": Case(partial(python.workflow, "order"), AGAINST_PEERS),
    "order_rich": Case(partial(python.order_variant, "rich"), AGAINST_RESTATE),
    "order_waiting": Case(partial(python.order_variant, "waiting"), AGAINST_RESTATE),
    "order_plain": Case(partial(python.order_variant, "plain"), AGAINST_RESTATE),
    "order_unretried": Case(partial(python.order_variant, "unretried"), AGAINST_RESTATE),
    "order_prefetching": Case(python.prefetching, (Figure("runs_ratio_to_unprefetched", "", True), *RUNS)),
    "order_services": Case(python.services, (Figure("worker_cpu_ratio_to_one", ""), *RUNS)),
    "order_workers": Case(python.three_workers, (Figure("worker_cpu_ratio_to_one", ""), *RUNS)),
    "agent": Case(partial(python.workflow, "agent"), AGAINST_PEERS),
    "batch": Case(partial(python.workflow, "batch"), AGAINST_PEERS),
    "fan_out": Case(partial(python.workflow, "fan_out"), AGAINST_PEERS),
    "documents_1k": Case(partial(python.against_restate, "documents_1k"), AGAINST_RESTATE),
    "documents_30k": Case(partial(python.against_restate, "documents_30k"), AGAINST_RESTATE),
    "documents_300k": Case(partial(python.against_restate, "documents_300k"), AGAINST_RESTATE),
    "order_replicated": Case(
        production.replicated,
        (*AGAINST_RESTATE, Figure("syncs_per_run", ""), Figure("server_cpu_ratio_to_one", ""), *DELAY),
    ),
    "order_secured": Case(production.secured, AGAINST_PLAIN),
    "order_encrypted": Case(partial(production.encrypted, "order"), AGAINST_PLAIN),
    "documents_encrypted": Case(partial(production.encrypted, "documents_300k"), AGAINST_PLAIN),
    "order_cluster": Case(production.cluster, AGAINST_PLAIN),
    "order_alone": Case(partial(python.alone, "order"), RUNS, is_quick=False),
    "sizing": Case(sizing.sizing, (*RUNS[1:], Figure("finished_disk_bytes", "B")), is_quick=False),
    "python_steps": Case(
        partial(python.against_restate, "steps"),
        (Figure("steps_ratio_to_restate", "", True), Figure("steps_per_s", "steps/s", True)),
    ),
    "python_checks": Case(python.checks, (Figure("steps_ratio_to_unchecked", "", True),), is_quick=False),
    "python_jobs": Case(
        python.jobs, (Figure("submitted_ratio_to_celery", "", True), Figure("done_ratio_to_celery", "", True))
    ),
    "growth": Case(growth.growth, (Figure("step_cost_ratio", ""), Figure("stored_cost_ratio", "")), is_quick=False),
    "unit_costs": Case(unit_costs.unit_costs, (Figure("worst_growth", ""),), is_quick=False),
}  # fmt: skip


def chosen(only: str | None, is_all: bool) -> list[str]:
    """Returns the names of the cases to run, in the order of the table.

    Args:
        only: names separated by commas, or nothing.
        is_all: whether to include the slow ones.

    Raises:
        BenchError: a name is unknown.
    """
    if only is None:
        return [name for name, case in CASES.items() if is_all or case.is_quick]
    names = [name.strip() for name in only.split(",") if name.strip()]
    unknown = [name for name in names if name not in CASES]
    if unknown or not names:
        raise BenchError(f"unknown case {', '.join(unknown) or repr(only)}; the cases are {', '.join(CASES)}")
    return [name for name in CASES if name in names]


def measure(names: Iterable[str], setting: Setting) -> dict[str, Summary]:
    """Runs these cases. Those of the load driver alternate on one server; the others have servers of their own."""
    names = list(names)
    driven = [name for name in names if name in throughput.NAMES]
    cases = throughput.measure(driven, setting) if driven else {}
    for name in names:
        if name not in cases:
            throughput.progress(f"== {name}")
            try:
                cases[name] = CASES[name].run(setting)
            except BenchError as error:
                # The results of the other cases are still valid.
                cases[name] = UNKNOWN.as_keys() | {"errors": 0, "problems": [str(error)]}
    return {name: cases[name] for name in names}
