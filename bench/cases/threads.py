"""Runs the cases `threads` and `many_threads`: compares several engine threads with a single one.

* `two_to_one`: tasks per second with two engine threads ÷ `one_tasks_per_s`; `nops`: NOP nodes between two tasks.
* `cpu_ratio_to_one`, `nops_cpu_ratio`: processor time per task with 16 threads ÷ with one, under each load.
"""

import contextlib
from collections.abc import Callable
from functools import partial

from bench.cases.throughput import alternate, drive_case
from bench.driver import Drive, drive
from bench.process import wait_until_idle
from bench.server import Server, running_server
from bench.setting import Setting
from bench.summary import Summary, cpu_ratio, ratio, single_server, summarize

NOPS = 400
"""NOP nodes between the two tasks of a run: nearly all of the work is the engine's, and little the driver's."""
MANY = 16


def threads(setting: Setting) -> Summary:
    """Compares the work that two threads do with that of one."""
    one, two, summary = _compare(2, _drive, setting)
    return summary | {"two_to_one": ratio(two, one), "nops": NOPS}


def many_threads(setting: Setting) -> Summary:
    """Compares the processor time per task of 16 threads with that of one: the cost of what threads share."""
    one, many, summary = _compare(MANY, lambda server, setting: drive_case("chain10_512", setting, server), setting)
    one_nops, many_nops, with_nops = _compare(MANY, _drive, setting)
    summary["problems"] += with_nops["problems"]
    return summary | {"cpu_ratio_to_one": cpu_ratio(many, one), "nops_cpu_ratio": cpu_ratio(many_nops, one_nops)}


def _compare(
    count: int, load: Callable[[Server, Setting], Drive], setting: Setting
) -> tuple[list[Drive], list[Drive], Summary]:
    """Drives servers with one and with `count` threads alternately; returns their drives and the summary of the latter.

    Both have `count` shards, so that only the threads differ.
    """
    with _server(1, count, setting) as single, _server(count, count, setting) as several:
        sides = {"one thread": partial(load, single, setting), f"{count} threads": partial(load, several, setting)}
        one, more = alternate(sides, setting).values()
    base, summary = summarize(one, single_server(count)), summarize(more, single_server(count))
    summary["errors"] += base["errors"]
    summary["problems"] += base["problems"]
    return one, more, summary | {"one_tasks_per_s": base["tasks_per_s"]}


def _server(count: int, shards: int, setting: Setting) -> contextlib.AbstractContextManager[Server]:
    data, log = setting.out / f"threads-{count}-data", setting.out / f"threads-{count}.log"
    return running_server(data, shards, log, setting.lh, flags=["--threads", str(count)])


def _drive(server: Server, setting: Setting) -> Drive:
    wait_until_idle(server.process_id)
    options: dict[str, object] = {
        "server": server.address,
        "server-pid": server.process_id,
        "length": 2,
        "nops": NOPS,
        "in-flight": 64,
        "seconds": setting.effort.window_s,
        "warmup": setting.effort.warmup_s,
    }
    return drive("chain", options, setting.driver)
