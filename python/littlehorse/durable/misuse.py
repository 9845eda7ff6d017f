"""Checks the arguments that a workflow gives to the functions of this package (03/E-7601).

A deployment checks what the source shows, and a run checks the rest. Neither lets the workflow's `except` take the
mistake for the failure of a task.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from littlehorse._text.keys import optional_key_text
from littlehorse.durable import primitives
from littlehorse.durable.library._timed_waits import seconds_in
from littlehorse.durable.library.primitives import reminder_delays
from littlehorse.durable.options import Backoff
from littlehorse.durable.values.signed import checked_rules
from littlehorse.durable.values.user_tasks import accepting_timedeltas

HIDDEN: Final = object()
"""Stands for an argument that the source does not show."""

CHECKED_FUNCTIONS: Final[Mapping[str, Callable[..., Any]]] = {"Backoff": Backoff} | {
    name: member
    for name, member in vars(primitives).items()
    if getattr(member, "__module__", "") == primitives.__name__ and not name.startswith("_")
    if inspect.isfunction(member) or member is primitives.shielded
}

ITERABLE_OPTIONS: Final = frozenset(("exclude", "remind_after"))
"""The options that a check iterates, which would use up an iterator."""


def _check_count(at_once: object) -> None:
    if not isinstance(at_once, int) or at_once < 1:
        raise ValueError("at_once must be at least 1, and a whole number")


def _check_text(option: str, text: object) -> None:
    if not isinstance(text, str | None):
        raise TypeError(f"{option} is a str, not {type(text).__name__}: put str() around it")


_OPTION_CHECKS: Final[Mapping[str, Callable[[Any], object]]] = {
    "at_once": _check_count,
    "distinct": lambda distinct: checked_rules((), distinct),
    "exclude": lambda exclude: checked_rules(exclude, None),
    "key": optional_key_text,
    "run_key": optional_key_text,
    "timeout": seconds_in,
    **{name: functools.partial(_check_text, name) for name in ("group", "notes", "reassign_to", "run_id", "user")},
}


@functools.lru_cache(maxsize=1024)
def check_signature(name: str, positional: int, keywords: tuple[str, ...], is_complete: bool = True) -> None:
    """Raises TypeError unless one of CHECKED_FUNCTIONS takes so many positional arguments, and these keywords."""
    signature = inspect.signature(CHECKED_FUNCTIONS[name])
    bind = signature.bind if is_complete else signature.bind_partial
    bind(*range(positional), **dict.fromkeys(keywords))


def check_call(name: str, args: Sequence[object], kwargs: Mapping[str, object]) -> None:
    """Raises TypeError or ValueError for an invalid call of one of CHECKED_FUNCTIONS. Any argument may be HIDDEN."""
    check_signature(name, len(args), tuple(kwargs))
    for option, value in kwargs.items():
        if option in _OPTION_CHECKS and value is not HIDDEN:
            _OPTION_CHECKS[option](value)
    match name, args:
        case "ask" | "ask_signed", _:
            _check_form_options(kwargs)
        case "send_event", _ if HIDDEN not in (recipients := [kwargs.get(it) for it in ("run_id", "run_key", "key")]):
            if recipients.count(None) != len(recipients) - 1:
                raise TypeError("it needs exactly one of run_id, run_key and key")
        case "until", [condition] if condition is not HIDDEN and not callable(condition):
            raise TypeError("the condition is a function, as in until(lambda: cancelled)")
        case "each", [calls] if calls is not HIDDEN and not (
            isinstance(calls, Iterable) or hasattr(calls, "__getitem__")
        ):
            raise TypeError("it takes a list or a generator of calls")


def _check_form_options(options: Mapping[str, object]) -> None:
    if options.get("user") is None and options.get("group") is None:
        raise ValueError("it needs a user or a group")
    remind, remind_after = options.get("remind"), options.get("remind_after")
    if remind is not HIDDEN and remind_after is not HIDDEN:
        accepting_timedeltas(reminder_delays)(remind, remind_after)


def refusal_text(name: str, error: Exception) -> str:
    """Returns the message for a call that a check has refused."""
    return f"{name}() is invalid: {error}"
