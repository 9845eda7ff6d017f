"""Changes a cluster under load, and puts it through disasters: `python -m tests.server.cluster.live.growth`.

```text
servers.py  the processes      load.py     clients and worker           changes.py    splits, kills, servers, full disks
calls.py    a client's calls   history.py  what fits their records      disasters.py  restores, erasures, lost shards
soak.py     all together       checks.py   compares servers with them
```
"""

import argparse
import dataclasses
import gc
import logging
import shutil
import sys
import tempfile
from pathlib import Path

from tests.server.cluster.live.growth.soak import Soak, Targets


def main() -> int:
    """Prints the outcome; returns the exit code. The data and logs of a failed soak are kept."""
    parser = argparse.ArgumentParser(prog="tests.server.cluster.live.growth", description=Targets.__doc__)
    for name, default in dataclasses.asdict(Targets()).items():
        parser.add_argument(f"--{name.replace('_', '-')}", type=type(default), default=default)
    targets = Targets(**vars(parser.parse_args()))
    # The worker warns of every connection that breaks.
    logging.disable(logging.WARNING)
    # The ledger has millions of objects. With the default thresholds, collections take most of the worker's time.
    gc.set_threshold(100_000, 10, 100)
    folder = Path(tempfile.mkdtemp(prefix="lh-growth-"))
    print(f"data and logs are in {folder}", flush=True)
    outcome = Soak(folder, targets).run()
    print(outcome)
    if not outcome.violations:
        shutil.rmtree(folder)
    return int(bool(outcome.violations))


if __name__ == "__main__":
    sys.exit(main())
