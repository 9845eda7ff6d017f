"""Measures each row of the sweep, prints its costs, and reports the jumps."""

import argparse
import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path

from bench.cases.following import config_of
from bench.clusters.workers import address_settings, running_workers
from bench.driver import ROOT
from bench.server import BenchError, running_server
from bench.sweep.costs import Costs, costs_of
from bench.sweep.plot import plot
from bench.sweep.rows import ROWS, Row, Trial
from littlehorse.client import Client

GROWTH_MAX = 1.5
"""Factor by which the cost per unit may grow when the size doubles. Twice the work may cost thrice as much."""

NOISE = Costs(bytes=300_000, syncs=40, cpu_us=100_000)
"""Costs by which a measurement may exceed that limit: a flush, some smaller batches, and the ticks of the clocks."""

ATTEMPTS = 3
"""A size with a jump is measured this often, and its lowest costs count. A compaction may have fallen into it."""


def jumps(before: Costs, costs: Costs, units: float) -> list[str]:
    """Returns the names of the costs per unit that have jumped. `units` is the amount of work at the larger size."""
    compared = zip(Costs._fields, before, costs, NOISE.per(units), strict=True)
    return [name for name, earlier, cost, noise in compared if cost > GROWTH_MAX * earlier + noise]


def measure(row: Row, sizes: list[int], lh: Path, folder: Path) -> Iterator[tuple[int, Costs, list[str]]]:
    """Yields each size with its costs per unit and its jumps, measured on a new server. Raises BenchError."""
    folder.mkdir(parents=True, exist_ok=True)
    flags = "--dashboard=off", "--health=127.0.0.1:0", "--scrub=off"
    with running_server(folder / "data", 1, folder / "server.log", lh, flags=flags) as server:
        settings = address_settings([server.address]) | {"XDG_CONFIG_HOME": str(folder)}
        with (
            running_workers(lh, "bench.sweep.programs", settings, folder) as worker_ids,
            config_of(server.address) as config,
        ):
            inherited = {name: value for name, value in os.environ.items() if not name.startswith("LHC_")}
            trial = Trial(Client(config), lh, folder, inherited | settings)
            row.prepare(trial, sizes[0])()  # the first run loads code
            before = None
            for size in sizes:
                measured: list[Costs] = []
                for _ in range(ATTEMPTS):
                    measured.append(costs_of(row.prepare(trial, size), server, worker_ids).per(row.units(size)))
                    costs = Costs(*map(min, zip(*measured, strict=True)))
                    found = jumps(before, costs, row.units(size)) if before else []
                    if not found:
                        break
                yield size, costs, found
                before = costs


def main(words: list[str] | None = None) -> int:
    """Returns 1 if a cost has jumped, and 2 if the sweep could not run."""
    arguments = _parse(words)
    results: dict[str, dict[int, Costs]] = {}
    failures = []
    for name in arguments.only:
        row = ROWS[name]
        sizes = [size for size in row.sizes if size >= arguments.smallest][: arguments.steps]
        print(f"\n{name + ', per ' + row.unit:<28}{'bytes':>12}{'syncs':>10}{'µs':>12}")
        try:
            for size, costs, found in measure(row, sizes or row.sizes[-1:], arguments.lh, arguments.out / name):
                results.setdefault(name, {})[size] = costs
                failures += [f"{name}: {cost} jumps at {size:,}" for cost in found]
                print(f"{size:>28,}{costs.bytes:>12,.0f}{costs.syncs:>10.3f}{costs.cpu_us:>12,.1f}", *found, flush=True)
        except BenchError as error:
            print(f"{name}: {error}", file=sys.stderr)
            return 2
    figures = {name: {size: costs._asdict() for size, costs in row.items()} for name, row in results.items()}
    (arguments.out / "sweep.json").write_text(json.dumps(figures, indent=1))
    (arguments.out / "sweep.svg").write_text(plot(results))
    print("", *failures or ["No cost jumps."], sep="\n")
    return 1 if failures else 0


def _parse(words: list[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.sweep", description=__doc__)
    parser.add_argument("--only", type=_row_names, default=list(ROWS), help=f"some of {','.join(ROWS)}")
    parser.add_argument("--smallest", type=int, default=0, metavar="SIZE", help="leave out the sizes below it")
    parser.add_argument("--steps", type=int, metavar="N", help="measure only the first N sizes")
    parser.add_argument("--lh", type=_absolute, default=Path(sys.executable).with_name("lh"), help="another build")
    parser.add_argument(
        "--out", type=_absolute, default=ROOT / "bench" / "out" / "sweep", help="the folder for results"
    )
    return parser.parse_args(words)


def _absolute(text: str) -> Path:
    return Path(text).absolute()


def _row_names(text: str) -> list[str]:
    names = text.split(",")
    if unknown := [name for name in names if name not in ROWS]:
        raise argparse.ArgumentTypeError(f"there is no row {unknown[0]}")
    return names
