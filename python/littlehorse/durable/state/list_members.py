"""Finds the object that a run has taken from a worker's list in the list of the next worker (03/E-4502).

    BANKS = [httpx.Client(base_url=url) for url in os.environ["BANKS"].split()]

The next worker may list the banks in another order, and give them other keys. So a run stores *traits*: digests of
the texts that no other member of the list has, such as its host. The member with the most of these traits is the same
bank. If no member has any, the run waits for another worker.

If the member is an instance of the program's own class, the run has a copy to fall back on, so the match is stricter:
the member must also have kept its *name*, which is the first of these texts.
"""

from __future__ import annotations

import hashlib
import itertools
import logging
from collections import Counter
from collections.abc import Iterable, Sequence
from types import FunctionType, ModuleType
from typing import NamedTuple

REQUIRED = "!"
"""The prefix of a stored trait that the member must still have."""

_MEMBERS_MAX = 1_000
"""Number of the members of a list that are looked at."""

_PARTS_MAX = 200
"""Number of the objects inside a member that are looked at, the outermost first."""

_TRAITS_MAX = 16
"""Number of the traits that a run stores for a member."""

_Settings = dict[str, object]
"""The texts and numbers in a member, by their paths."""


class Traits(NamedTuple):
    """The traits of a member, and whether the first is its name."""

    digests: Sequence[str] = ()
    has_name: bool = False


def traits_of(members: Sequence[object]) -> dict[int, Traits]:
    """Returns the traits of a list's members, by the ids of the members.

    A member that has no text of its own gets its rarest settings as traits instead.
    """
    members = list(itertools.islice(members, _MEMBERS_MAX))
    settings_by_id = {id(member): _settings_in(member).items() for member in members}
    counts = Counter(itertools.chain(*settings_by_id.values()))
    traits = {}
    for member_id, settings in settings_by_id.items():
        own_texts = [(path, value) for path, value in settings if counts[path, value] == 1 and _is_text(value)]
        chosen = own_texts or sorted(settings, key=counts.__getitem__)
        traits[member_id] = Traits([_digest(setting) for setting in chosen[:_TRAITS_MAX]], has_name=bool(own_texts))
    return traits


class MemberIndex:
    """The members of a list, by all the traits that a run may have stored for them."""

    def __init__(self, members: Sequence[object]) -> None:
        self._members = list(itertools.islice(members, _MEMBERS_MAX))
        self._positions: dict[str, list[int]] = {}
        for position, member in enumerate(self._members):
            for setting in _settings_in(member).items():
                self._positions.setdefault(_digest(setting), []).append(position)

    def find(self, traits: Sequence[str], former_position: int) -> object:
        """Returns the member with the most of these traits, or None. The position decides only between equals."""
        matches = Counter(position for trait in traits for position in self._positions.get(trait, ()))
        first = traits[0]
        candidates = self._positions.get(first.removeprefix(REQUIRED)) if first.startswith(REQUIRED) else list(matches)
        if not candidates:
            return None
        return self._members[max(candidates, key=lambda position: (matches[position], position == former_position))]


def _is_text(value: object) -> bool:
    return type(value) in (str, bytes)


def _settings_in(member: object) -> _Settings:
    """Returns the texts and integers inside a member, such as its host and port, by their attribute paths."""
    settings: _Settings = {}
    pending = [(type(member).__name__, member)]
    seen = {id(member)}
    for path, owner in itertools.islice(pending, _PARTS_MAX):
        for key, part in list(itertools.islice(_parts(owner), _PARTS_MAX)):
            if _is_text(part) or type(part) is int:
                settings[f"{path}.{key}"] = part
            elif id(part) not in seen:
                seen.add(id(part))
                pending.append((f"{path}.{key}", part))
    return settings


def _parts(owner: object) -> Iterable[tuple[object, object]]:
    """Returns the keys and values in an object, except in lists and sets, where clients keep changing connections."""
    if type(owner) is dict:
        return [(key, part) for key, part in owner.copy().items() if type(key) is str]
    if issubclass(type(owner), tuple):
        return enumerate(vars(tuple)["__iter__"](owner))
    if issubclass(type(owner), (type, FunctionType, ModuleType, logging.Logger)):
        return ()
    try:
        return list(object.__getattribute__(owner, "__dict__").items())  # `vars` would load a lazy proxy
    except AttributeError, RuntimeError:  # it has no attributes, or is a proxy without a target
        return ()


def _digest(setting: tuple[str, object]) -> str:
    path, value = setting
    text = hex(value) if type(value) is int else ascii(value)  # Python refuses huge decimal numbers
    return hashlib.sha256(f"{path!a}={text}".encode()).hexdigest()[:8]
