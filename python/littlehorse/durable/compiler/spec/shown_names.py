"""Reads and checks the names in the `shows=` of `ask_signed` (06/E-6500).

They become facts of the call's node, and `signing_calls.py` passes their variables around the call. So the frozen
`ask_signed` stays as it is, and a run that waits in it can be migrated.
"""

from __future__ import annotations

import ast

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


def unknown_name(path: str, is_variable: bool, annotation: Annotation | None) -> str:
    """Returns why no run could show a path, as far as the source tells; otherwise nothing."""
    name, _, fields = path.partition(".")
    field = fields.partition(".")[0]
    if not is_variable:
        return f"shows names {name}, which is no parameter and no variable at this line: pass it to this function"
    if field and isinstance(annotation, type) and is_record_type(annotation):
        known = list(getattr(annotation, "model_fields", None) or record_fields(annotation))
        if field not in known and not hasattr(annotation, field):
            return f"shows names {path}, but {annotation.__name__} has no field {field}; it has {', '.join(known)}"
    return ""
