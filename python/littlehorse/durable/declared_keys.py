"""Finds the key behind an id that a constant such as `MONTHLY = close.with_options(key="books/monthly")` has.

Frozen code has only the id, and adding the key would give unchanged code a new version. So a worker takes the key from
its own constant. The id has a hash of the key, so no other key can be found.
"""

from __future__ import annotations

import weakref

_keys: dict[str, tuple[str, weakref.ref[object]]] = {}


def declare_key(id: str, key: str, owner: object) -> None:
    """Remembers a key for as long as the first workflow with that key exists."""
    if key != id and id not in _keys:
        _keys[id] = key, weakref.ref(owner, lambda _: _keys.pop(id, None))


def declared_key(id: str) -> str | None:
    """Returns the key from which an id was derived, if a workflow in this process has it."""
    found = _keys.get(id)
    return None if found is None else found[0]
