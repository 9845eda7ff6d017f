"""Each sample is no longer than the published workflow whose behaviour it has.

The unit is the logical line, which does not depend on formatting: a statement, a decorator, or the head of a clause
such as `else`. Counted are the workflows with their handlers and the objects that declare them. Not counted, on either
side: imports, data classes, tasks and plain functions, docstrings, logging, and the code that starts a server.
"""

import ast
from pathlib import Path
from typing import NamedTuple

import pytest


class Original(NamedTuple):
    repository: str
    path: str
    commit: str
    lines: int


_TEMPORAL, _RESTATE, _DBOS = "temporalio/samples-python", "restatedev/examples", "dbos-inc/dbos-demo-apps"
ORIGINALS = {
    "money_transfer": Original("temporalio/money-transfer-project-template-python", "workflows.py", "08f3419f", 16),
    "daily_batch": Original(_TEMPORAL, "batch_daily/workflows.py", "be0f7486", 21),
    "guest_list": Original(_TEMPORAL, "hello/hello_signal.py", "0b1c586b", 19),
    "polling": Original(_TEMPORAL, "polling/periodic_sequence/workflows.py", "00740760", 19),
    "trip_saga": Original(_RESTATE, "python/patterns-use-cases/sagas/app.py", "054e63ed", 18),
    "meal_delivery": Original(
        _RESTATE, "python/end-to-end-applications/food-ordering/app/ordering/order_workflow.py", "bd124ba0", 39
    ),
    "word_count": Original(_RESTATE, "python/patterns-use-cases/parallelizework/app.py", "a812a485", 8),
    "shop_checkout": Original(_DBOS, "python/widget-store/widget_store/main.py", "02e71f2d", 16),
    "agent_approval": Original(_DBOS, "python/agent-inbox/main.py", "8751c9f9", 17),
    "research_agent": Original(_DBOS, "python/hacker-news-agent/hacker_news_agent/workflows.py", "9d98e984", 37),
}


def logical_lines(sample: str) -> int:
    """Counts the lines of the workflows of a sample. `ast.unparse` writes each logical line as one line."""
    module = ast.parse(Path(__file__).with_name(f"{sample}.py").read_text(encoding="utf-8"))
    functions = [ast.unparse(node) for node in module.body if isinstance(node, ast.AsyncFunctionDef)]
    return sum(bool(line) for text in functions if text.startswith("@workflow") for line in text.splitlines())


@pytest.mark.parametrize("sample", ORIGINALS)
def test_a_sample_is_no_longer_than_its_original(sample: str) -> None:
    assert 0 < logical_lines(sample) <= ORIGINALS[sample].lines
