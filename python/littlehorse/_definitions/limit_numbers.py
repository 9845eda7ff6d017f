"""Reads and writes the numbers of a stored limit. `littlehorse.durable.Limit` is the class that programs use."""

import re
from collections.abc import Iterable
from typing import Literal, get_args

from littlehorse._connection.admin import admin_pb2 as admin

WhenFull = Literal["wait", "refuse", "replace"]
"""What happens to a run that would exceed the numbers of a limit."""

_PAUSE_PREFIX = "paused:"
"""No limit of a user can have a colon in its name."""
_RULES = ("by", "running", "starts", "period_ms", "weight_by", "when_full", "priority", "priority_by", "fair_by")
_UNITS = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
_STARTS = re.compile(r"(\d{1,9})/(\d{0,9})(ms|s|m|h|d)")


def parse_starts(text: str) -> tuple[int, int]:
    """Returns number and period (ms) of a text such as "10/1m" or "10/m". Raises ValueError."""
    found = _STARTS.fullmatch(text.replace(" ", ""))
    if found is None:
        raise ValueError(f"{text!r} is not a number of starts per period: write it like 10/1m, with ms, s, m, h or d")
    count, period_ms = int(found[1]), int(found[2] or 1) * _UNITS[found[3]]
    if not count or not period_ms:
        raise ValueError(f"With {text!r}, either nothing could start or everything could: give numbers above 0")
    return count, period_ms


def starts_text(message: admin.Limit) -> str:
    """Returns the number of starts of a limit, as in "10/1m"; empty if there is none."""
    if not message.starts:
        return ""
    unit = next(unit for unit, ms in _UNITS.items() if message.period_ms % ms == 0)
    return f"{message.starts}/{message.period_ms // _UNITS[unit]}{unit}"


def rate_text(message: admin.Limit) -> str:
    """Returns `starts_text` with the name of what is counted, as in "9000 tokens/1m"."""
    return starts_text(message).replace("/", f" {message.weight_by}/" if message.weight_by else "/")


def has_numbers(message: admin.Limit) -> bool:
    """Returns whether a limit says how many tasks or runs there may be."""
    return message.HasField("running") or message.starts > 0


def subjects_of(message: admin.Limit) -> list[tuple[str, str]]:
    """Returns the tasks or the workflows that a limit applies to, each as its kind and its name."""
    kind = "workflow" if message.workflow else "task"
    return [(kind, name) for name in (message.workflow or message.task, *message.shared_with)]


def set_subjects(message: admin.Limit, subjects: Iterable[tuple[str, str]]) -> None:
    """Replaces the tasks or workflows that a limit applies to. `subjects` has at least one, all of the same kind."""
    (kind, first), *others = sorted(set(subjects))
    setattr(message, kind, first)
    message.shared_with[:] = [name for _, name in others]


def have_same_rules(first: admin.Limit, second: admin.Limit) -> bool:
    """Returns whether two limits differ only in the names of their tasks, or in those of their workflows."""
    return bool(first.task) == bool(second.task) and all(getattr(first, it) == getattr(second, it) for it in _RULES)


def rules_text(message: admin.Limit) -> str:
    """Returns the rules that a limit sets, as in "by=country running=2"."""
    rules = {field.name: value for field, value in message.ListFields() if field.name in _RULES}
    rules.pop("period_ms", None)
    spelled = {"starts": starts_text(message), "when_full": when_full(message)}
    return " ".join(f"{name}={spelled.get(name, value)}" for name, value in rules.items())


def when_full(message: admin.Limit) -> WhenFull:
    """Returns what happens to a run that would exceed a limit."""
    name = admin.Limit.WhenFull.Name(message.when_full).lower()
    choices: tuple[WhenFull, ...] = get_args(WhenFull)
    return next(known for known in choices if known == name)


def pause_of(task: str) -> admin.Limit:
    """Returns the limit that pauses a task (04/E-3200)."""
    return admin.Limit(name=_PAUSE_PREFIX + task, task=task, running=0)


def is_pause(limit_name: str) -> bool:
    """Returns whether a limit is the pause of its task."""
    return limit_name.startswith(_PAUSE_PREFIX)
