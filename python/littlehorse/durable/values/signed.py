"""Defines the result of `ask_signed`, and checks its options. Frozen code imports these names by path."""

from __future__ import annotations

import unicodedata
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from types import CellType
from typing import Any

EXCLUDED_MAX = 1000
"""Number of the people that a form can exclude. Each inbox of its group compares them all."""
NAME_CHARS_MAX = 320
"""Length of the longest mail address."""


@dataclass(frozen=True)
class Signed[T_co]:
    """The answer to a form, with who gave it, when, and for which values."""

    answer: T_co
    user: str
    """The person in whose name the form was answered. A deputy answers in their own name."""
    time: datetime
    """When the server accepted the answer, in UTC."""
    actor: str | None = None
    """The person or program that answered on behalf of `user`, if any."""
    values: dict[str, Any] = field(default_factory=dict, hash=False)
    """Copies of the values that the form showed, by their names in `shows`."""
    absent_user: str | None = None
    """The person for whom `user` has signed as a deputy, if any."""


type SigningTime = int | tuple[int, bool]
"""The time of a signature in milliseconds, and possibly whether its actor is a deputy.

The frozen `ask_signed` of released versions passes this value on without reading it, and has no room for another.
"""


def signed_answer[T](
    answer: T, user: str, actor: str, signing_time: SigningTime, values: dict[str, Any] | None = None
) -> Signed[T]:
    """Returns an answer with the fields of its `FormSignature`."""
    time_ms, is_by_deputy = signing_time if isinstance(signing_time, tuple) else (signing_time, False)
    time = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=time_ms)
    if is_by_deputy:
        # A workflow may pass `user` anywhere as the name of the person who has signed (06/E-9123).
        return Signed(answer, actor, time, None, values or {}, absent_user=user)
    return Signed(answer, user, time, actor or None, values or {})


def objects_along(cell: CellType, fields: Sequence[str], path: str) -> tuple[object, ...]:
    """Returns the content of a variable, and then each field of a path. Raises NameError and AttributeError."""
    name = path.partition(".")[0]
    try:
        objects = [cell.cell_contents]
    except ValueError:
        raise NameError(f"shows names {name}, which has no value yet") from None
    for key in fields:
        name = f"{name}.{key}"
        objects.append(_field_of(objects[-1], key, name))
    return tuple(objects)


def _field_of(value: object, key: str, path: str) -> object:
    """Returns the field of a value at the end of `path`. A field inside a list gives a list."""
    if isinstance(value, (list, tuple)) and not hasattr(value, "_fields"):
        return [_field_of(item, key, path) for item in value]
    if isinstance(value, Mapping) and key in value:
        return value[key]
    if isinstance(value, Mapping) or not hasattr(value, key):
        raise AttributeError(f"shows names {path}, but this {type(value).__name__} has no field {key}")
    return getattr(value, key)


def checked_rules(exclude: object, distinct: object) -> tuple[tuple[str, ...], str]:
    """Returns these options as `SigningRules` has them. Raises TypeError and ValueError, which quote no value."""
    people = exclude if isinstance(exclude, Iterable) and not isinstance(exclude, str) else [exclude]
    names: set[str] = set()
    for person in people:
        given = (
            (person.user, *filter(None, (person.actor, person.absent_user)))
            if isinstance(person, Signed)
            else (person,)
        )
        names.update(_checked_name(name, "A person in exclude") for name in given)
        if len(names) > EXCLUDED_MAX:
            raise ValueError(f"A form can exclude at most {EXCLUDED_MAX} people")
    # The server does not normalize Unicode, so it gets each name with both composed and decomposed accents.
    names.update([unicodedata.normalize("NFC", name) for name in names])
    names.update([unicodedata.normalize("NFD", name) for name in names])
    return tuple(sorted(names)), "" if distinct is None else _checked_name(distinct, "distinct")


def checked_shows(shows: object) -> tuple[str, ...]:
    """Returns the paths in `shows=`, each once. Raises TypeError and ValueError."""
    if shows is None:
        return ()
    paths = [shows] if isinstance(shows, str) else shows
    if not isinstance(paths, (list, tuple)) or not all(isinstance(path, str) for path in paths):
        raise TypeError('shows takes names of variables, as in shows=["invoice.amount"]')
    if not paths:
        raise ValueError("shows needs at least one name")
    for path in paths:
        if not path.partition(".")[0].isidentifier() or not all(path.split(".")):
            raise ValueError(f"shows takes a variable or its field, such as invoice.amount, and not {path!r}")
    return tuple(dict.fromkeys(map(str.__str__, paths)))


def _checked_name(name: object, what: str) -> str:
    if not isinstance(name, str):
        raise TypeError(f"{what} must be a name, not {type(name).__name__}")
    if not name.strip() or len(name) > NAME_CHARS_MAX:
        raise ValueError(f"{what} must be a name of 1 to {NAME_CHARS_MAX} characters")
    return str.__str__(name)  # a plain str, even for a member of a string enum
