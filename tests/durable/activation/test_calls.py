"""The usual path of a worker stays short (decision 062). Unlike a time, a count is stable on a busy machine."""

import subprocess
import sys
from pathlib import Path

import pytest

CALLS_PER_ORDER_MAX = 940


@pytest.mark.extension
@pytest.mark.usefixtures("lh_server")
def test_an_order_takes_few_python_calls(repository: Path) -> None:
    """The program must also use its own server, although the environment names another server."""
    output = subprocess.check_output([sys.executable, "-m", "bench.count_calls"], cwd=repository, text=True)
    calls = int(output.split()[0])
    assert CALLS_PER_ORDER_MAX * 0.9 < calls <= CALLS_PER_ORDER_MAX
