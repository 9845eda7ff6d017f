"""Adapts the output to the spelling of a command: today's `lh NOUN VERB`, or the earlier `lh VERB NOUN`.

`lh runs get` uses the words of the dashboard, and lists begin with the newest item. An earlier spelling such as
`lh get wf-run` keeps the words and the order of the contract, because scripts parse its output.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from littlehorse._runs.display.statuses import STATUS_WORDS

_IS_CURRENT = ContextVar("is_current_spelling", default=False)

# Names of fields and columns. None of them can be the name of a variable, which may be a heading too.
_LABELS = {
    "WfRun": "Run",
    "WfSpec": "Workflow",
    "NodeRun": "Id",
    "Node": "Step",
    "TaskRun": "Task id",
    "TaskDef": "Task",
    "UserTaskRun": "User task",
    "Arrived": "Started",
    "Matures": "Until",
    "WF RUN": "RUN",
    "WF SPEC": "WORKFLOW",
    "TASK RUN": "TASK ID",
    "TASK DEF": "TASK",
    "USER TASK RUN": "USER TASK",
    "USER TASK DEF": "FORM",
    "STRUCT DEF": "STRUCT",
    "EXTERNAL EVENT DEF": "EVENT",
    "WORKFLOW EVENT DEF": "EVENT",
}


@contextmanager
def spelled(*, is_current: bool) -> Iterator[None]:
    """Sets the spelling for the output of this thread."""
    token = _IS_CURRENT.set(is_current)
    try:
        yield
    finally:
        _IS_CURRENT.reset(token)


def is_current() -> bool:
    """Returns whether the command was given in the spelling that the help lists."""
    return _IS_CURRENT.get()


def word(current: str, earlier: str) -> str:
    """Returns the one of two words that belongs to the spelling."""
    return current if is_current() else earlier


def label(name: str) -> str:
    """Returns the name of a field or a column, given that of the contract."""
    return word(_LABELS.get(name, name), name)


def status_word(name: str) -> str:
    """Returns the word for a status of the contract; any other text unchanged."""
    return word(STATUS_WORDS.get(name, name), name)


def newest_first[T](items: Iterable[T], time: Callable[[T], int]) -> list[T]:
    """Returns the items in the order of the spelling. Of items with the same time, the last one is the newest."""
    return sorted(items, key=time)[::-1] if is_current() else list(items)
