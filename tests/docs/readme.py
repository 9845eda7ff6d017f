"""Follows the first screen of the README, with the programs of the checkout or of an installed wheel."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.docs.pages import Reader, all_blocks


@contextmanager
def following_readme(repository: Path, folder: Path, programs: Path) -> Iterator[Reader]:
    """Checks that after three commands, the installation and two more, the dashboard shows a completed run."""
    program, installation, develop, start, _clone = all_blocks(repository / "README.md")
    assert installation.text.endswith("pip install littlehorse_engine-*.whl")
    assert not [block for block in (installation, develop, start) if "\n" in block.text]
    reader = Reader(folder, programs)
    try:
        for block in (program, develop, start):
            reader.follow(block)
        assert "receipt for Acme" in reader.printed
        reader.type(f"curl -sS --fail {reader.dashboard()}api/view/runs")
        (run,) = json.loads(reader.printed)["rows"]
        assert (run["workflow"], run["status"]) == ("order", "COMPLETED")
        reader.type(f"curl -sS --fail {reader.dashboard()}")
        assert "<script" in reader.printed
        yield reader
    finally:
        reader.leave()
