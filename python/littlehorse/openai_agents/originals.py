"""Links the recording copies of the SDK's objects to their originals.

A tool may pass a copy, such as the `run_config` of its context, to another run. That run must copy the original again.
"""

from __future__ import annotations

_ORIGINAL = "_littlehorse_original"


def copy_of[Copied](original: Copied, copy: Copied) -> Copied:
    """Marks a copy, and returns it."""
    vars(copy)[_ORIGINAL] = original
    return copy


def original_of[Copied](value: Copied) -> Copied:
    """Returns the original of a copy, and any other object as it is."""
    original: Copied = vars(value).get(_ORIGINAL, value)
    return original
