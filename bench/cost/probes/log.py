"""Replays the whole log of a data directory under callgrind, with the code of `lh doctor`: `log DIRECTORY`.

A live server would not do for Python workflows: when it is this slow, clients and workers repeat their calls.
"""

from pathlib import Path

from bench.cost.probes.process import counting, run_and_exit
from littlehorse._server.storage.doctor import examine, problems


def main(directory: str) -> None:
    """Fails unless the replay produces the records of the store."""
    with counting():
        findings = examine(Path(directory), Path(directory, "log"))
    if found := problems(findings):
        raise ValueError("; ".join(found))


if __name__ == "__main__":
    run_and_exit(main)
