"""Counts the instructions of the worker, the client and the server, and compares them with those of another build.

The exit code is 1 if a meter could not run, or if a count exceeds the limit.
"""

import argparse
import math
import os
import shutil
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from bench import compare
from bench.arguments import absolute_path, listed_names, positive_number
from bench.cases.throughput import progress
from bench.cost.builds import Build
from bench.cost.meters import METERS, Reading
from bench.driver import driver_path
from bench.server import BenchError
from bench.setting import OUT
from bench.table import aligned


def main(argv: Sequence[str] | None = None) -> int:
    """Runs the chosen meters; returns the exit code."""
    arguments = _arguments(argv)
    for variable in list(os.environ):
        if variable.startswith(("LHC_", "LHS_", "LHW_")):  # the user's settings would change what is measured
            del os.environ[variable]
    try:
        builds = _prepare_builds(arguments)
    except BenchError as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    readings: dict[str, Reading] = {}
    problems = []
    for name in arguments.only:
        progress(f"measuring {name}")
        try:
            readings[name] = METERS[name].measure(builds)
        except BenchError as error:
            problems.append(f"{name}: {error}")
    print(_table(readings, has_other=len(builds) > 1))
    print("the profiles are in", " and ".join(str(build.folder) for build in builds))
    problems += _excesses(readings, arguments.limit or math.inf)
    for problem in problems:
        print(f"bench: {problem}", file=sys.stderr)
    return 1 if problems else 0


def _prepare_builds(arguments: argparse.Namespace) -> list[Build]:
    programs = {"this": arguments.lh}
    if arguments.compare or arguments.compare_lh:
        programs["other"] = arguments.compare_lh or compare.build(arguments.compare, arguments.folder)
    builds = [Build(lh, arguments.folder / f"cost-{side}", arguments.driver) for side, lh in programs.items()]
    for build in builds:
        if build.folder.exists():
            shutil.rmtree(build.folder)
        build.folder.mkdir(parents=True)
    return builds


def _excesses(readings: Mapping[str, Reading], limit_percent: float) -> list[str]:
    return [
        f"{name} exceeds the other build by {reading.ratio - 1:.1%}, and the limit is {limit_percent:g}%"
        for name, reading in readings.items()
        if METERS[name].is_limited and reading.ratio is not None and reading.ratio > 1 + limit_percent / 100
    ]


def _table(readings: Mapping[str, Reading], *, has_other: bool) -> str:
    rows = [["meter", "unit", "this"]]
    if has_other:
        rows[0] += ["other", "this ÷ other"]
    for name, reading in readings.items():
        row = [name, METERS[name].unit, *(f"{value:,.0f}" for value in reading.values)]
        if has_other:
            row.append(f"{reading.ratio:.3f}")
        rows.append(row)
    return aligned(rows, 2)


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.cost", description=__doc__)
    add_choice = parser.add_mutually_exclusive_group().add_argument
    add_choice("--only", type=partial(listed_names, METERS), metavar="METER,...", help=", ".join(METERS))
    add_choice("--all", action="store_true", help="also the meters for agent, batch and session")
    add = parser.add_argument
    add("--compare", metavar="REV", help="build this revision, and compare with it")
    add("--compare-lh", type=_installed_lh, metavar="LH", help="`lh` of the other side, if it is already built")
    add("--limit", type=positive_number, metavar="PERCENT", help="fail if instructions have grown by more than this")
    add("--lh", type=_installed_lh, default=Path(sys.executable).with_name("lh"), help="`lh` (%(default)s)")
    add("--driver", type=absolute_path, default=driver_path(), help="lh_load (%(default)s)")
    add("--folder", type=absolute_path, default=OUT, help="folder for recordings and profiles (%(default)s)")
    arguments = parser.parse_args(argv)
    arguments.only = arguments.only or [name for name, meter in METERS.items() if arguments.all or meter.is_default]
    if arguments.limit and not (arguments.compare or arguments.compare_lh):
        parser.error("--limit needs --compare or --compare-lh")
    return arguments


def _installed_lh(text: str) -> Path:
    lh = absolute_path(text)
    if not (lh.is_file() and (lh.parents[2] / "bench").is_dir()):
        raise argparse.ArgumentTypeError(f"{lh} is not the `lh` of a checkout, such as .venv/bin/lh")
    return lh
