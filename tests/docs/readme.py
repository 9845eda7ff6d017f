"""Follows the first screen of the README, with the programs of the checkout or of an installed wheel."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.docs.pages import Reader, all_blocks
from tests.support.driver import eventually


def _listed_runs(reader: Reader) -> list[tuple[str, str]]:
    reader.type(f"curl -sS --fail {reader.dashboard()}api/view/runs")
    return [(run["workflow"], run["status"]) for run in json.loads(reader.printed)["rows"]]


@contextmanager
def following_readme(repository: Path, folder: Path, programs: Path) -> Iterator[Reader]:
    """Checks that after three commands, the installation and two more, the dashboard shows a completed run."""
    installation, demo, program, develop, start, _clone = all_blocks(repository / "README.md")
    assert installation.text.endswith("pip install littlehorse_engine-*.whl")
    assert demo.text == "lh dev --demo"  # tests/web/dashboard/demo.py follows it
    assert not [block for block in (installation, develop, start) if "\n" in block.text]
    reader = Reader(folder, programs)
    try:
        for block in (program, develop, start):
            reader.follow(block)
        assert "receipt for Acme" in reader.printed
        assert reader.redeployments.missing() == set()
        # The dashboard's lists may be a second old.
        eventually(lambda: _listed_runs(reader) == [("order", "COMPLETED")], "the dashboard lists the completed run")
        reader.type(f"curl -sS --fail {reader.dashboard()}")
        assert "<script" in reader.printed
        yield reader
    finally:
        reader.leave()
