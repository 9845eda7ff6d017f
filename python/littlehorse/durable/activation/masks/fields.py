"""Decides which parts of a value with masked fields are public, and which columns Variables hide (03/E-3111).

A *source* names a value that enters a run, such as the input `order`, or a field that the code reads from it. The
*flows* say which sources each value derives from (`format/flows.py`). If only `order.card` is masked, the mask of
`order` lists that path as `hidden`, and the source for `order.id` as `public`, so that values computed from the id stay
visible. The empty path `[]` stands for the whole value.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from littlehorse._values.classes import is_row_class
from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.notes.records import objects_in
from littlehorse._values.notes.secrets import ANY_KEY, STARS, secret_paths, with_masked_columns, with_stars
from littlehorse.durable.format.flows import FIELD_SEPARATOR, INSIDE, Flows, Source
from littlehorse.durable.format.notes import PartialMask
from littlehorse.model import VariableValue

_PATHS_MAX = 64
"""Number of masked paths above which a value is masked as a whole, because each change of the run stores them."""


def partial_mask(root: Source, value: VariableValue, flows: Flows, earlier: PartialMask | None) -> PartialMask | None:
    """Returns the mask of a source after it has delivered another value with masked fields.

    A field is public only if it has had no secret in any value so far. Returns None if the source must be masked as a
    whole.
    """
    hidden = secret_paths(value)
    if earlier is None:
        earlier = PartialMask(hidden=[], public=fields_read(root, flows))
    all_hidden = earlier["hidden"] + [path for path in hidden if path not in earlier["hidden"]]
    if [] in hidden or len(all_hidden) > _PATHS_MAX:
        return None
    data = with_stars(data_of_message(value), hidden)
    public = [source for source in earlier["public"] if _is_public(data, source.split(FIELD_SEPARATOR)[1:])]
    return PartialMask(hidden=all_hidden, public=public)


def fields_read(root: Source, flows: Flows) -> list[Source]:
    """Returns the sources for the fields that the code reads from a source."""
    return sorted({source for source in _all_sources(flows) if source.startswith(root + FIELD_SEPARATOR)})


def _all_sources(flows: Flows) -> Iterator[Source]:
    calls = (call for by_line in flows["arguments"].values() for call in by_line.values())
    for table in (flows["results"], flows["variables"], flows["lines"], *calls):
        for sources in table.values():
            yield from sources


def _is_public(data: object, keys: Sequence[str]) -> bool:
    """Returns whether the data at a path of keys has no secret.

    A key that the JSON lacks may be a property that reads any field, so all data at that level must then be public.
    """
    if not isinstance(data, (dict, list)):
        return data != STARS
    if not keys or keys[0] in (ANY_KEY, INSIDE):
        return all(_is_public(part, keys[1:]) for part in (data.values() if isinstance(data, dict) else data))
    if isinstance(data, dict) and keys[0] in data:
        return _is_public(data[keys[0]], keys[1:])
    return _is_public(data, ())


def without_columns(value: object, shown: bytes, columns: Collection[str]) -> bytes:
    """Returns the serialized Variable `shown` with these database columns masked, if `value` contains ORM rows."""
    if not any(is_row_class(type(part)) for part in objects_in(value)):
        return shown
    return with_masked_columns(VariableValue.FromString(shown), columns).SerializeToString()
