"""Recognises by its value an amount that an event or a person has replaced, wherever a copy was kept (06/E-8127).

A call that only records the old amount looks like one that pays it. So this refuses little, and leaves all other cases
to the export, which compares every call with the signatures.
"""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse.durable.activation.signed_values import bindings
from littlehorse.durable.activation.signed_values.shown_values import shown_data
from littlehorse.durable.machine.watches import Binding, Deviation

ANY_VARIABLE = ""
"""The name of a deviation that has the replaced parts of a shown value."""
_AMOUNT_MIN = 100
"""A smaller number may be a count or a code that equals the old value by chance."""


def remember(shown: Binding, earlier: Binding) -> None:
    """Records the parts that a value has lost since a previous form showed it, unless a call may have got them."""
    parts = {part for it in (*shown.deviations, *earlier.deviations) if it.name == ANY_VARIABLE for part in it.parts}
    if earlier.cause and not (earlier.is_past or earlier.is_used):
        parts.update(earlier.digests.values())
    shown.deviations = tuple(it for it in shown.deviations if it.name != ANY_VARIABLE)
    if parts := parts.difference(shown.digests.values()):
        kept = tuple(sorted(parts))
        shown.deviations += (Deviation(ANY_VARIABLE, earlier.cause, kept, is_certain=True, is_outdated=True),)


def amounts_in(value: object) -> Iterator[str]:
    """Yields the digests of the amounts in a value. A list may be a history, so its items do not count."""
    try:
        parts = [shown_data(value)]
    except Exception:  # a property or a serializer may raise anything
        return
    for part in parts:
        if isinstance(part, dict):
            parts += part.values()
        elif (type(part) in (int, float) or bindings.is_decimal(part)) and abs(float(str(part))) >= _AMOUNT_MIN:
            yield bindings.digest_of(part)
