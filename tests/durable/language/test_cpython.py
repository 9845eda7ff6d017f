"""CPython's own tests of asyncio and `contextlib` pass as workflow code. With `-s`, this prints how many apply."""

import re
import sys

import pytest

from tests.durable.language import cpython_tests
from tests.durable.language.cpython_tests import Adapted

EXCLUDED_SOURCES = {
    "it reads private attributes": r"\b(?!self\b)\w+\._(?!_)[a-z]",
    "it compares the repr of a lock, queue or timeout": r"\brepr\b|\bstr\(q\)|_test_repr_or_str",
    "it needs a real event loop": r"without_task|new_event_loop|asyncio\.run\(|slow_callback|run_(coro|until)",
    "it depends on the garbage collector": r"\bgc\.|gc_collect|weakref",
    "docstrings are not deployed": r"__doc__",
    "it reads the state of a native frame": r"\.ag_suspended",
    "it counts the frames of the library in a traceback": r"traceback\.extract_tb",
    "a run cannot store a ContextVar that is not global": r"contextvars\.ContextVar\(",
}
"""The reasons for which a test does not apply, each with a pattern of its source."""

EXCLUDED_NAMES = {
    "timers with the same time expire one after the other": ["test_nested_timeouts"],
}
OUTDATED_NAMES = {
    "since 3.12, wait_for is a timeout": ((3, 12), ["test_wait_for_self_cancellation"]),
    "since 3.13, a TaskGroup closes a coroutine that it rejects": (
        (3, 13),
        ["test_taskgroup_no_create_task_after_failure", "test_taskgroup_finished", "test_taskgroup_not_entered"],
    ),
}
"""A run behaves like the newest Python on every version."""


def exclusion(test: Adapted) -> str | None:
    names = EXCLUDED_NAMES | {why: names for why, (since, names) in OUTDATED_NAMES.items() if sys.version_info < since}
    reasons = [why for why, listed in names.items() if test.name.partition(".")[2] in listed]
    reasons += [why for why, pattern in EXCLUDED_SOURCES.items() if re.search(pattern, test.method)]
    return next(iter(reasons), None)


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("file", cpython_tests.FILES)
def test_the_tests_of_cpython_pass(file: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if (folder := cpython_tests.folder()) is None:
        pytest.skip("this Python was installed without its own tests")
    package = pytest.importorskip("test", reason="this Python was installed without its own tests")
    monkeypatch.setattr(package, "__path__", [*package.__path__, str(folder)])  # the files import each other
    tests = list(cpython_tests.adapted(folder / f"{file}.py"))
    applicable, failures = [each for each in tests if exclusion(each) is None], []
    for each in applicable:
        try:
            cpython_tests.run(each)
        except Exception as error:
            failures.append(f"{each.name}: {error!r}")
    print(f"\n{file}: {len(applicable)} of {len(tests)} apply, and {len(applicable) - len(failures)} pass")
    assert not failures, "\n".join(failures)
    assert len(applicable) > len(tests) / 2
