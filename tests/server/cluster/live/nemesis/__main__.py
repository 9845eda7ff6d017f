"""Makes the servers of a cluster sick under load: `python -m tests.server.cluster.live.nemesis --faults 300 --seed 1`.

```text
soak.py      rounds and figures   faults.py   what makes a server sick   customers.py  the shipped client, its checks
overload.py  no fault, more load  changes.py  splits, moves, backups     payments.py   what `lh work` runs
scene.py     servers and status
```
"""

import argparse
import contextlib
import dataclasses
import logging
import math
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.server.cluster.live.nemesis.overload import Overload
from tests.server.cluster.live.nemesis.soak import Nemesis, Settings
from tests.support.driver import ROOT


def main() -> int:
    """Prints the outcome; returns the exit code. The data and logs of a failed soak are kept."""
    parser = argparse.ArgumentParser(prog="tests.server.cluster.live.nemesis")
    for name, default in dataclasses.asdict(Settings()).items():
        parser.add_argument(f"--{name}", type=type(default), default=default, help="(%(default)s)")
    parser.add_argument("--overload", type=float, metavar="SECONDS", help="no faults: count the changes of leaders")
    parser.add_argument("--flood", type=int, default=600, help="concurrent starts of the overload (%(default)s)")
    parser.add_argument("--busy", type=int, default=2 * (os.cpu_count() or 1), help="processes beside the overload")
    parser.add_argument("--checker", type=Path, default=ROOT / "target/sim/lh_sim", help="the built history checker")
    parser.add_argument("--together", type=int, default=1, help="clusters that share the faults, with the next seeds")
    chosen = vars(parser.parse_args())
    if (together := chosen.pop("together")) > 1:
        return run_together(together, Settings(faults=chosen["faults"], seed=chosen["seed"]))
    seconds, flood, busy, checker = map(chosen.pop, ("overload", "flood", "busy", "checker"))
    # Clients warn of every server that they leave.
    logging.disable(logging.WARNING)
    folder, settings = Path(tempfile.mkdtemp(prefix="lh-nemesis-")), Settings(**chosen)
    print(f"data and logs are in {folder}", flush=True)
    soak = Overload(folder, settings, seconds, flood, busy) if seconds else Nemesis(folder, settings)
    soak.run()
    soak.check_history(checker)
    soak.violations += [f"too slow: {round}" for round in soak.rounds if round.is_too_slow]
    if isinstance(soak, Overload) and soak.needless_handovers:
        soak.violations.append(f"{soak.needless_handovers} needless changes of a leader")
    print(soak.summary())
    if not soak.violations:
        shutil.rmtree(folder)
    return int(bool(soak.violations))


def run_together(count: int, settings: Settings) -> int:
    """Runs soaks side by side, because one of them mostly waits, and prints their output. Returns the exit code."""
    folder = Path(tempfile.mkdtemp(prefix="lh-nemesis-"))
    print(f"the progress is in {folder}", flush=True)
    logs = {seed: folder / f"seed-{seed}.log" for seed in range(settings.seed, settings.seed + count)}
    with contextlib.ExitStack() as stack:
        soaks = []
        for seed, log in logs.items():
            own = ["--together", "1", "--seed", str(seed), "--faults", str(math.ceil(settings.faults / count))]
            command = [sys.executable, "-m", "tests.server.cluster.live.nemesis", *sys.argv[1:], *own]
            output = stack.enter_context(log.open("w"))
            soaks.append(stack.enter_context(subprocess.Popen(command, stdout=output, stderr=output, cwd=ROOT)))
    for seed, log in logs.items():
        print(f"--- seed {seed}\n{log.read_text()}")
    shutil.rmtree(folder)
    failed = [seed for seed, soak in zip(logs, soaks, strict=True) if soak.returncode]
    print(f"the seeds {failed} have failed" if failed else "all seeds have passed")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
