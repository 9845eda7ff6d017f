"""Measures tasks per second and the time from one task to the next, and prints them beside their goals.

The exit code is 1 if a case could not run or has lost work. A missed goal does not change it.
"""

import argparse
import asyncio
import json
import os
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, fields
from functools import partial
from pathlib import Path

from bench.arguments import absolute_path, listed_names, positive_number
from bench.cases.throughput import progress
from bench.clusters.local import Layout, local_cluster
from bench.driver import driver_path
from bench.goals import native, stored, workflows
from bench.goals.figures import Figure, ratios, render
from bench.goals.target import Options, Target
from bench.server import BenchError, listed_addresses
from bench.setting import OUT
from littlehorse.client import ClientError

SETUPS = {
    "one": Layout(1),
    "cloud": Layout(3, round_trip_ms=2, sync_ms=2),
    "three": Layout(3, sync_ms=1),
    "twelve": Layout(12, sync_ms=1),
}
EXISTING = "existing"
CLIENT_CASES = ("gap", "slot_gap", "poll_gap", "throughput")
"""The cases that need no access to the processes of the servers."""
LOAD_CASES = (*CLIENT_CASES, "capacity")
CASES = (*LOAD_CASES, *stored.RUNS)


def main(argv: Sequence[str] | None = None) -> int:
    """Runs the chosen cases on each setup; returns the exit code."""
    arguments = _arguments(argv)
    options = Options(**{field.name: getattr(arguments, field.name) for field in fields(Options)})
    options.folder.mkdir(parents=True, exist_ok=True)
    # These variables would override the address of every client, so only an existing cluster gets them, explicitly.
    settings = {name: os.environ.pop(name) for name in list(os.environ) if name.startswith("LHC_")}
    print(
        f"{os.cpu_count()} cores with a load of {os.getloadavg()[0]:.1f}, windows of {options.seconds:g} s, "
        f"workers aged {options.worker_age:g} s\n"
    )
    results: dict[str, list[Figure]] = {}
    problems: dict[str, str] = {}
    for setup in [EXISTING] if arguments.servers else arguments.on:
        if setup == EXISTING:
            description = ", ".join(arguments.servers)
            figures = _under_load(arguments.only, Target(arguments.servers, settings=settings), options)
        else:
            description = str(SETUPS[setup])
            figures = _on_new_servers(arguments.only, setup, options)
        results[setup] = []
        try:
            for figure in figures:
                results[setup].append(figure)
        except (BenchError, ClientError) as error:
            problems[setup] = str(error)
            print(f"bench: {setup}: {error}", file=sys.stderr)
        print(render(f"{setup}: {description}", results[setup]), flush=True)
    if scaling := list(ratios(results.get("twelve", []), results.get("three", []))):
        results["twelve_to_three"] = scaling
        print(render("twelve ÷ three", scaling))
    _write(results, problems, options)
    return 1 if problems else 0


def _on_new_servers(cases: Collection[str], setup: str, options: Options) -> Iterator[Figure]:
    if any(case in LOAD_CASES for case in cases):
        progress(f"starting {SETUPS[setup]}")
        with local_cluster(SETUPS[setup], options.folder / f"goals-{setup}", options.lh, options.driver) as cluster:
            process_ids = [server.process_id for server in cluster.servers.values()]
            yield from _under_load(cases, Target(cluster.addresses, process_ids), options)
    for case in cases:
        if case in stored.RUNS:
            yield from stored.measure(case, SETUPS[setup], options)


def _under_load(cases: Collection[str], target: Target, options: Options) -> Iterator[Figure]:
    """Runs the light loads first, because a full load leaves compactions behind."""
    if "poll_gap" in cases:
        progress("measuring the gap with the contract's polls")
        yield from native.poll_gap(target, options)
    if "gap" in cases or "slot_gap" in cases:
        progress(f"measuring the gap of Python workflows after {options.worker_age:g} s")
        yield from asyncio.run(workflows.gaps(cases, target, options))
    if "capacity" in cases:
        progress("measuring the capacity")
        yield from asyncio.run(workflows.capacity(target, options))
    if "throughput" in cases:
        progress("measuring the throughput")
        yield from native.throughput(target, options)


def _write(results: Mapping[str, Sequence[Figure]], problems: Mapping[str, str], options: Options) -> None:
    figures = [{"setup": setup, **asdict(figure)} for setup, found in results.items() for figure in found]
    content = {"options": asdict(options), "figures": figures, "problems": problems}
    path = options.folder / "goals.json"
    path.write_text(json.dumps(content, indent=2, default=str) + "\n", encoding="utf-8")
    print(f"written to {path}")


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.goals", description=__doc__)
    add_place = parser.add_mutually_exclusive_group().add_argument
    add_place("--on", type=partial(listed_names, SETUPS), default=",".join(SETUPS), help="new servers (%(default)s)")
    add_place("--servers", type=listed_addresses, metavar="HOST:PORT,...", help="an existing cluster instead")
    add = parser.add_argument
    add("--only", type=partial(listed_names, CASES), help=f"cases: {','.join(CASES)} (all but the last three)")
    add("--seconds", type=positive_number, default=10, help="measured window of each case (%(default)s)")
    add("--warmup", type=positive_number, default=2, help="seconds of load before a window (%(default)s)")
    add("--worker-age", type=positive_number, default=120, help="the same for gap and slot_gap (%(default)s)")
    add("--in-flight", type=int, help="runs in flight for throughput (64 on one server, 768 in a cluster)")
    add("--capacity-rate", type=positive_number, default=5, help="orders/s per server for capacity (%(default)s)")
    add("--runs", type=int, help="stored runs (ten million retained, two million sleeping or queued)")
    add("--memory-mib", type=int, default=1024, help="memory limit with stored runs (%(default)s)")
    add("--folder", type=absolute_path, default=OUT, help="place of data, logs and goals.json (%(default)s)")
    add("--lh", type=absolute_path, default=Path(sys.executable).with_name("lh"), help="`lh` (%(default)s)")
    add("--driver", type=absolute_path, default=driver_path(), help="lh_load (%(default)s)")
    arguments = parser.parse_args(argv)
    arguments.only = arguments.only or (CLIENT_CASES if arguments.servers else LOAD_CASES)
    if arguments.servers and not set(arguments.only) <= set(CLIENT_CASES):
        parser.error(f"an existing cluster has only these cases: {', '.join(CLIENT_CASES)}")
    if arguments.runs is not None and arguments.runs < 10:
        parser.error("--runs must be at least 10")
    for program in (arguments.lh, arguments.driver):
        if not program.exists():
            parser.error(f"{program} is missing: use `make bench-goals`, which builds it")
    return arguments
