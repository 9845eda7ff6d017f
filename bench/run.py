"""Runs `make bench`: runs cases, prints tables, writes bench/out/latest.json.

The file has one object per case, under its name. `summary.py` lists the common keys, and the module of each case its
own. `about` has the circumstances: `changed_files` counts uncommitted ones, and a `load_average_before` well above 0
means that something else was running.
"""

import argparse
import datetime
import json
import os
import platform
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from bench import compare, registry
from bench.driver import ROOT, driver_path
from bench.server import BenchError
from bench.setting import FULL, OUT, QUICK, SMALL, Effort, Setting, Sizes, default_shards
from bench.table import render


def main(argv: Sequence[str] | None = None) -> int:
    """Runs the bench. Returns the exit code: 1 if a case had errors or could not run, 0 otherwise."""
    arguments = _arguments(argv)
    arguments.out.parent.mkdir(parents=True, exist_ok=True)
    load_before = os.getloadavg()
    setting = _setting(arguments)
    try:
        names = registry.chosen(arguments.only, arguments.all)
        if arguments.compare:
            cases, text = compare.compare(names, arguments.compare, setting, arguments.compare_lh)
        else:
            cases = registry.measure(names, setting)
            text = render(cases)
    except BenchError as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    about = _about(setting.effort, arguments, load_before)
    arguments.out.write_text(json.dumps({"about": about, **cases}, indent=2) + "\n", encoding="utf-8")
    print(text)
    print(f"written to {arguments.out}")
    failed = [f"{name}: {problem}" for name, case in cases.items() for problem in case["problems"]]
    for line in failed:
        print(f"bench: {line}", file=sys.stderr)
    return 1 if failed else 0


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    parser.add_argument("--only", metavar="CASE,...", help=f"run only these cases: {', '.join(registry.CASES)}")
    parser.add_argument("--all", action="store_true", help="run the slow cases, too")
    parser.add_argument(
        "--quick", action="store_true", help="one short round with little data: only shows that the cases run"
    )
    parser.add_argument("--compare", metavar="REV", help="compare with another revision, measured alternately")
    parser.add_argument("--compare-lh", type=Path, metavar="LH", help="`lh` of that revision, if it is already built")
    parser.add_argument("--shards", type=int, default=default_shards(), help="shards of the server (%(default)s)")
    parser.add_argument("--rounds", type=int, help=f"rounds of the throughput cases ({FULL.rounds})")
    parser.add_argument(
        "--attacks", type=_words, default=(), metavar="KIND,...", help="attacks of the case abuse (all)"
    )
    parser.add_argument("--without-dbos", action="store_true", help="compare workflows with Restate only")
    parser.add_argument("--out", type=Path, default=OUT / "latest.json", help="result file (%(default)s)")
    parser.add_argument("--lh", type=Path, help="`lh` of another build (the one beside this Python)")
    parser.add_argument("--driver", type=Path, default=driver_path(), help="lh_load (%(default)s)")
    parser.add_argument("--machine", type=Path, help="apply_cost (beside the driver, in examples/)")
    parser.add_argument("--wire-python", type=Path, help="Python of the published client (.venv-wire/bin/python)")
    sizes = parser.add_argument_group("amount of data for the cases")
    for name, default in vars(Sizes()).items():
        form = _numbers if isinstance(default, tuple) else int
        shown = ",".join(map(str, default)) if isinstance(default, tuple) else default
        sizes.add_argument("--" + name.replace("_", "-"), type=form, metavar="N", help=f"({shown})")
    return parser.parse_args(argv)


def _numbers(text: str) -> tuple[int, ...]:
    """Parses `10,1000` as numbers. Raises ValueError."""
    return tuple(int(part) for part in text.split(","))


def _words(text: str) -> tuple[str, ...]:
    """Parses `connections,values` as names."""
    return tuple(text.split(","))


def _setting(arguments: argparse.Namespace) -> Setting:
    sizes = vars(SMALL if arguments.quick else Sizes())
    given = {name: getattr(arguments, name) for name in sizes if getattr(arguments, name) is not None}
    machine = arguments.machine or arguments.driver.parent / "examples" / "apply_cost"
    setting = Setting(
        effort=QUICK if arguments.quick else FULL,
        out=arguments.out.parent,
        lh=arguments.lh,
        driver=arguments.driver,
        machine=machine,
        shards=arguments.shards,
        sizes=Sizes(**(sizes | given)),
        attacks=arguments.attacks,
        includes_dbos=not arguments.without_dbos,
        **({"wire_python": arguments.wire_python} if arguments.wire_python else {}),
    )
    return setting.with_rounds(arguments.rounds) if arguments.rounds else setting


def _about(effort: Effort, arguments: argparse.Namespace, load_before: tuple[float, float, float]) -> dict[str, object]:
    """Returns the circumstances of the measurement, which readers of the figures need to know."""
    return {
        "format": 2,
        "finished_at": datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds"),
        "revision": _git("rev-parse", "HEAD"),
        "changed_files": len(_git("status", "--porcelain").splitlines()),
        "compared_with": arguments.compare,
        "cores": os.cpu_count(),
        "system": f"{platform.system()} {platform.release()} {platform.machine()}",
        "python": platform.python_version(),
        "load_average_before": round(load_before[0], 2),
        "quick": arguments.quick,
        "rounds": effort.rounds,
        "window_s": effort.window_s,
        "warmup_s": effort.warmup_s,
    }


def _git(*argv: str) -> str:
    """Returns the output of git, or an empty string outside a checkout."""
    done = subprocess.run(["git", *argv], cwd=ROOT, capture_output=True, text=True, check=False)
    return done.stdout.strip() if done.returncode == 0 else ""
