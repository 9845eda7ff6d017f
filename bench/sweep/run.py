"""Measures each row of the sweep, prints its costs, and reports the jumps."""

import argparse
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from bench.driver import ROOT
from bench.server import BenchError
from bench.sweep.costs import Costs
from bench.sweep.plot import plot
from bench.sweep.rows import ROWS, Row
from bench.sweep.trials import MeasuredTrial, counted_trial, plain_trial

GROWTH_MAX = 1.5
"""Factor by which the cost per unit may grow when the size doubles. Twice the work may cost thrice as much."""

NOISE = Costs(bytes=300_000, syncs=40, cpu_us=100_000, instructions=50_000_000)
"""Costs by which a measurement may exceed that limit: a flush, some smaller batches, and the ticks of the clocks."""

ATTEMPTS = 3
"""A size with a jump is measured this often, and its lowest costs count. A compaction may have fallen into it."""

COSTS_FILE = "costs.json"


class Measurement(NamedTuple):
    """The costs per unit at one size, with the names of those that have jumped."""

    size: int
    costs: Costs
    jumps: list[str]


def jumps(before: Costs, costs: Costs, units: float) -> list[str]:
    """Returns the names of the costs per unit that have jumped. `units` is the amount of work at the larger size."""
    compared = zip(Costs._fields, before, costs, NOISE.per(units), strict=True)
    return [name for name, earlier, cost, noise in compared if cost > GROWTH_MAX * earlier + noise]


def measure(row: Row, sizes: list[int], measured: MeasuredTrial) -> Iterator[Measurement]:
    """Yields each size with its costs per unit and its jumps. Raises BenchError."""
    row.prepare(measured.trial, sizes[0])()  # the first run loads code
    before = None
    for size in sizes:
        attempts: list[Costs] = []
        for _ in range(ATTEMPTS):
            attempts.append(measured.costs_of(row.prepare(measured.trial, size)).per(row.units(size)))
            costs = Costs(*(min(values) for values in zip(*attempts, strict=True)))
            found = jumps(before, costs, row.units(size)) if before else []
            if not found:
                break
        yield Measurement(size, costs, found)
        before = costs


def _sweep_row(name: str, arguments: argparse.Namespace) -> list[str]:
    """Prints the costs of a row, writes them into its folder, and returns its jumps. Raises BenchError."""
    row, folder = ROWS[name], arguments.out / name
    folder.mkdir(parents=True, exist_ok=True)
    sizes = [size for size in row.sizes if size >= arguments.smallest][: arguments.steps] or row.sizes[-1:]
    by_size = dict.fromkeys(sizes, Costs())
    failures = []
    for start in [plain_trial] if arguments.without_instructions else [plain_trial, counted_trial]:
        print(f"\n{name + ', per ' + row.unit:<28}{'bytes':>12}{'syncs':>10}{'µs':>12}{'instructions':>16}")
        with start(arguments.lh, folder) as measured:
            for size, own, found in measure(row, sizes, measured):
                costs = by_size[size] = Costs(*map(max, by_size[size], own))
                failures += [f"{name}: {cost} jumps at {size:,}" for cost in found]
                figures = f"{costs.bytes:>12,.0f}{costs.syncs:>10.3f}{costs.cpu_us:>12,.1f}{costs.instructions:>16,.0f}"
                print(f"{size:>28,}{figures}", *found, flush=True)
    (folder / COSTS_FILE).write_text(json.dumps({size: costs._asdict() for size, costs in by_size.items()}, indent=1))
    return failures


def _latest_results(out: Path) -> dict[str, dict[int, Costs]]:
    """Reads all rows, including those of other invocations, so that several processes can share the sweep."""
    files = {name: out / name / COSTS_FILE for name in ROWS}
    rows = {name: json.loads(file.read_text()) for name, file in files.items() if file.exists()}
    return {name: {int(size): Costs(**costs) for size, costs in row.items()} for name, row in rows.items()}


def main(words: list[str] | None = None) -> int:
    """Returns 1 if a cost has jumped, and 2 if the sweep could not run."""
    arguments = _parse(words)
    failures = []
    for name in arguments.only:
        try:
            failures += _sweep_row(name, arguments)
        except BenchError as error:
            print(f"{name}: {error}", file=sys.stderr)
            return 2
    (arguments.out / "sweep.svg").write_text(plot(_latest_results(arguments.out)))
    print("", *failures or ["No cost jumps."], sep="\n")
    return 1 if failures else 0


def _parse(words: list[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.sweep", description=__doc__)
    parser.add_argument("--only", type=_row_names, default=list(ROWS), help=f"some of {','.join(ROWS)}")
    parser.add_argument("--smallest", type=int, default=0, metavar="SIZE", help="leave out the sizes below it")
    parser.add_argument("--steps", type=int, metavar="N", help="measure only the first N sizes")
    parser.add_argument("--without-instructions", action="store_true", help="leave out the slow pass under callgrind")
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
