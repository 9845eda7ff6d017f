"""Reads and checks the names in the `shows=` of `ask_signed` (06/E-6500).

They become facts of the call's node, and the frozen code does not pass them. So `ask_signed` itself stays as it is in
the digests of released versions.
"""

from __future__ import annotations

import ast
from collections.abc import Collection, Iterator, Mapping

from littlehorse._values.classes import is_record_type, record_fields
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.syntax.resolution import static_value
from littlehorse.durable.values.signed import checked_shows

KEYWORD = "shows"


def shown_names(call: ast.Call) -> tuple[str, ...]:
    """Returns the names in a call; none if it lacks the option. Raises ValueError."""
    given = next((keyword.value for keyword in call.keywords if keyword.arg == KEYWORD), None)
    if given is None:
        return ()
    names = (
        [static_value(item) for item in given.elts] if isinstance(given, (ast.List, ast.Tuple)) else static_value(given)
    )
    try:
        return checked_shows(names)
    except TypeError:
        raise ValueError('shows takes constant names of variables, as in shows=["invoice.amount"]') from None


def unknown_names(
    paths: Collection[str], variables: Collection[str], types: Mapping[str, Annotation], masked: Collection[str]
) -> Iterator[str]:
    """Yields the reason for each path that no run could show, as far as the source tells."""
    for path in paths:
        name, _, fields = path.partition(".")
        field, annotation = fields.partition(".")[0], types.get(name)
        if name not in variables:
            yield f"shows names {name}, which is no parameter and no variable of the workflow function"
        elif any(f"{path}.".startswith(f"{hidden}.") for hidden in masked):
            yield f"shows names {path}, which is masked, so no signer could see it"
        elif field and isinstance(annotation, type) and is_record_type(annotation):
            known = list(getattr(annotation, "model_fields", None) or record_fields(annotation))
            if field not in known and not hasattr(annotation, field):
                yield f"shows names {path}, but {annotation.__name__} has no field {field}; it has {', '.join(known)}"
