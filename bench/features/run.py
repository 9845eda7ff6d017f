"""Measures each job through each of its interfaces, and prints the times beside those of the fastest one."""

import argparse
import json
import resource
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from bench.arguments import listed_names
from bench.features.jobs import JOBS, Job
from bench.features.site import running_site
from bench.process import wait_until_idle
from bench.server import BenchError
from bench.table import aligned

OUT = Path(__file__).parents[1] / "out"
FACTOR = 100
"""The large size, in multiples of the small one."""

Seconds = Mapping[str, Mapping[int, float]]
"""The times of a job, by its interfaces and its sizes."""


def measure(job: Job, count: int, out: Path) -> dict[str, float]:
    """Returns the seconds for each interface. Raises BenchError if one has missed an item."""
    seconds = {}
    for interfaces in [[it] for it in job.ways] if job.uses_up_data else [list(job.ways)]:
        with tempfile.TemporaryDirectory(dir=out) as folder, running_site(Path(folder)) as site:
            job.prepare(site, count)
            for interface in interfaces:
                site.warm_up(interface)
                wait_until_idle(site.process_id, interval_s=0.2)
                began = time.perf_counter()
                handled = job.ways[interface](site, count)
                seconds[interface] = time.perf_counter() - began
                if handled != count:
                    raise BenchError(f"{interface} has handled {handled} of {count} items")
    return seconds


def rows_of(name: str, seconds: Seconds, small: int, large: int) -> list[list[str]]:
    """Returns a row for each interface. A growth above 1 means that an item costs more in the large job."""
    fastest = min(it[large] for it in seconds.values())
    return [
        [
            name,
            interface,
            f"{it[small] * 1000:,.0f}",
            f"{it[large] * 1000:,.0f}",
            f"{it[large] / fastest:.1f}",
            f"{it[large] / large / (it[small] / small):.2f}",
        ]
        for interface, it in seconds.items()
    ]


def main(words: list[str]) -> int:
    """Prints the table, and writes `features.json`."""
    parser = argparse.ArgumentParser(prog="python -m bench.features", description=__doc__)
    parser.add_argument("--only", type=partial(listed_names, JOBS), default=list(JOBS), help="jobs, such as ids,rows")
    parser.add_argument("--sizes", type=int, nargs=2, default=[30, 30 * FACTOR], help="numbers of items")
    parser.add_argument("--out", type=Path, default=OUT, help="the folder for the servers and the result")
    options = parser.parse_args(words)
    options.out.mkdir(parents=True, exist_ok=True)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))  # each waiter has a connection
    small, large = options.sizes
    rows = [["job", "interface", f"ms for {small:,}", f"ms for {large:,}", "÷ fastest", "growth"]]
    results: dict[str, Seconds] = {}
    for name in options.only:
        print(f"measuring {name}", file=sys.stderr)
        seconds: defaultdict[str, dict[int, float]] = defaultdict(dict)
        job = JOBS[name]
        few, many = map(job.count_for, options.sizes)
        try:
            for count in dict.fromkeys((few, many)):
                for interface, elapsed in measure(job, count, options.out).items():
                    seconds[interface][count] = elapsed
        except BenchError as error:
            print(f"{name}: {error}", file=sys.stderr)
            continue
        results[name] = seconds
        rows += rows_of(name if job.divisor == 1 else f"{name} ({few:,} and {many:,})", seconds, few, many)
    print(aligned(rows, 2))
    (options.out / "features.json").write_text(json.dumps(results, indent=2))
    return int(len(results) < len(options.only))
