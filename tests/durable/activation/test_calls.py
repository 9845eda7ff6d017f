"""The usual path of a worker stays short (decision 062). Unlike a time, a count is stable on a busy machine."""

from pathlib import Path

import pytest

from bench.count_calls import calls_per_order

CALLS_PER_ORDER_MAX = 940


@pytest.mark.extension
def test_an_order_takes_few_python_calls(tmp_path: Path) -> None:
    assert CALLS_PER_ORDER_MAX * 0.9 < calls_per_order(tmp_path).total() <= CALLS_PER_ORDER_MAX
