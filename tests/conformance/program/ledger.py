"""Records the effects of a row in a file, and lets the test hold them up or make them fail.

The test and the workers meet in the folder that the variable `CONFORMANCE_FOLDER` names.
"""

import base64
import hashlib
import json
import os
import time
from collections.abc import Mapping
from datetime import datetime
from decimal import Decimal
from pathlib import Path

from pydantic.alias_generators import to_snake

HOLD = "hold"
"""While this file exists, an effect that has begun does not end."""
BEGUN = "begun"
"""An effect creates this file when it begins."""
FAILING = "failing"
"""While this file exists, a job fails before its effect."""
EFFECTS = "effects.jsonl"

_SHOWN_LENGTH_MAX = 80
_POLL_SECONDS = 0.02


def folder() -> Path:
    return Path(os.environ["CONFORMANCE_FOLDER"])


def describe(value: object) -> str:
    """Returns a short text that also tells equal values apart, by their classes, digits and offsets."""
    text = f"datetime({value.isoformat()})" if isinstance(value, datetime) else repr(value)
    if len(text) <= _SHOWN_LENGTH_MAX:
        return text
    return f"{text[:24]}… ({len(text)} characters, {hashlib.sha256(text.encode()).hexdigest()[:8]})"


def facts_of(fields: Mapping[str, object]) -> dict[str, str]:
    """Describes the fields of a claim in the same words for every release."""
    facts = {"broker" if name == "agency" else name: describe(value) for name, value in fields.items()}
    return {"broker": describe("nobody"), "fee": describe(0), "priority": describe("normal")} | facts


def fields_in_json(data: Mapping[str, object]) -> dict[str, object]:
    """Reads a claim as a program in another language does, by the manual's table of values."""
    readers = {
        "amount": Decimal,
        "filed_at": datetime.fromisoformat,
        "visit_at": datetime.fromisoformat,
        "scan": lambda text: base64.b64decode(text, validate=True),
    }
    fields = {to_snake(name): value for name, value in data.items()}
    for name in readers.keys() & fields.keys():
        if isinstance(fields[name], bytes | datetime):  # a Python client has read it already
            continue
        try:
            fields[name] = readers[name](str(fields[name]))
        except (ArithmeticError, ValueError):
            fields[name] = f"unreadable: {fields[name]!r}"
    return fields


def book(stage: str, fields: Mapping[str, object], place: Path | None = None) -> None:
    """Has the effect of a stage."""
    place = place or folder()
    (place / BEGUN).touch()
    while (place / HOLD).exists():
        time.sleep(_POLL_SECONDS)
    with (place / EFFECTS).open("a") as file:
        file.write(json.dumps({"stage": stage, "facts": facts_of(fields)}) + "\n")


def is_first_try(number: str, place: Path | None = None) -> bool:
    """Returns True once for each claim."""
    marker = (place or folder()) / f"tried-{number.encode().hex()}"
    is_first = not marker.exists()
    marker.touch()
    return is_first
