"""Tracebacks are shortened to start at the author's own function."""

from __future__ import annotations

import pytest

from littlehorse._runs.fallback.tracebacks import own_part, reason_of

SDK = """\
  File "/env/lib/python3.11/site-packages/littlehorse/worker/execution.py", line 61, in _outcome
    result = await task.call(arguments, threads)
             ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "C:\\env\\Lib\\site-packages\\littlehorse\\worker\\task.py", line 86, in call
    return await self._callable(*arguments)
"""
THREADS = """\
  File "/usr/lib/python3.11/concurrent/futures/thread.py", line 58, in run
    result = self.fn(*self.args, **self.kwargs)
"""
OWN = """\
  File "/srv/littlehorse/tasks.py", line 5, in charge
    return pay(item)
  File "/srv/littlehorse/tasks.py", line 7, in pay
    raise ConnectionError("the bank does not answer")
ConnectionError: the bank does not answer"""
BEGIN = "Traceback (most recent call last):\n"


@pytest.mark.parametrize("callers", [SDK, SDK + THREADS, ""], ids=["task", "task in a thread", "another SDK"])
def test_what_called_the_function_is_left_out(callers: str) -> None:
    """Frames of the SDK and of its threads; a project of the author may also be called littlehorse."""
    assert own_part(BEGIN + callers + OWN) == BEGIN + OWN


def test_frames_that_the_author_called_stay() -> None:
    """Frames below the author's function were called by it."""
    called = BEGIN + OWN.replace("ConnectionError: ", SDK + "ConnectionError: ")
    assert own_part(called) == called.strip()


def test_every_traceback_of_a_chain_is_cut() -> None:
    """An error that was raised while another one was handled."""
    between = "\n\nDuring handling of the above exception, another exception occurred:\n\n"
    assert own_part(BEGIN + SDK + OWN + between + BEGIN + SDK + OWN) == BEGIN + OWN + between + BEGIN + OWN


def test_a_conversion_error_is_reduced_to_its_last_line() -> None:
    """None of its frames belongs to the author."""
    assert own_part(BEGIN + SDK + "TypeError: no value\nof this type") == "TypeError: no value\nof this type"


@pytest.mark.parametrize("text", ["", "it smells", "java.lang.Error: no\n\tat a.b(C.java:5)"])
def test_other_text_stays(text: str) -> None:
    """Traces of other languages have other formats."""
    assert own_part(text) == text


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        ("Task execution failed: ValueError: no card", "ValueError: no card"),
        ("Task execution failed: Invalid: 1 error\ntable\n  Field required", "Invalid: 1 error table Field required"),
        (f'{BEGIN}  File "a.py", line 1, in pay\n    pay()\nKeyError: 1\n  in row 2\n', "KeyError: 1 in row 2"),
        ("x" * 600, "x" * 500 + "…"),
        ("", ""),
    ],
)
def test_a_reason_has_all_lines_of_the_exception(message: str, reason: str) -> None:
    """As one line of limited length, for sentences, causes and notifications."""
    assert reason_of(message) == reason
