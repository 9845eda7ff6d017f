"""The claims of a row, as Python objects and as the JSON that the manual tells other senders to write.

The released client imports this file too, so it uses nothing of the SDK.
"""

from __future__ import annotations

import base64
import zlib
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum

from pydantic.alias_generators import to_camel

from tests.conformance.releases import Release

Fields = Mapping[str, object]
"""The fields of a claim, by the names of the first release."""

_NEPAL = timezone(timedelta(hours=5, minutes=45))


def _report(subject: str) -> str:
    """Returns 50 kB of text, with everything that needs quoting somewhere."""
    lines = (f'{number}. {subject}: "Grüße", 5 € <b> \\ =1+1 \t日本\n' for number in range(1000))
    return "".join(lines)


def _pdf(text: str) -> bytes:
    """Returns a small PDF whose stream is compressed, so that it is not valid UTF-8."""
    stream = zlib.compress(f"BT ({text}) Tj ET".encode())
    head = b"%%PDF-1.7\n%%\xe2\xe3\xcf\xd3\n1 0 obj <</Filter/FlateDecode/Length %d>> stream\n" % len(stream)
    return head + stream + b"\nendstream endobj\n%%EOF\n"


EARLY: Fields = {
    "number": "2026/001#a",
    "customer": "kXqT",
    "amount": Decimal("19.90"),
    "filed_at": datetime(2026, 12, 24, 18, 0, 0, 123456, _NEPAL),
    "visit_at": datetime(2027, 3, 28, 9, 30),
    "adjuster": None,
    "report": _report("hail"),
    "scan": _pdf("hail"),
    "broker": "north",
}
"""The claim of the run that is open during the disturbance."""

LATE: Fields = {
    "number": "2026/002 b",
    "customer": "KxQt",
    "amount": Decimal("1234567890123456.78"),
    "filed_at": datetime(2027, 1, 2, 23, 30, tzinfo=UTC),
    "visit_at": datetime(2027, 10, 31, 2, 30),
    "adjuster": "Zoë O'Neill",
    "report": _report("flood"),
    "scan": _pdf("flood"),
    "broker": "south",
    "fee": 30,
}
"""The claim of the run that starts after it. Its customer differs only in case."""

SPARE: Fields = {**LATE, "number": "2026/003?c", "customer": "spare"}
"""The claim of a run that gets the mistakes, and is deleted afterwards."""


def amended(fields: Fields) -> Fields:
    """Returns the claim that an operation gives to the run of this claim."""
    amount = fields["amount"]
    assert isinstance(amount, Decimal)
    subject = f"{fields['number']} amended"
    changes = {"amount": amount + Decimal("100.10"), "report": _report(subject), "scan": _pdf(subject)}
    return {**fields, **changes, "broker": f"{fields['broker']}-east", "fee": 45}


class Mistake(Enum):
    """What a person gets wrong in JSON."""

    TYPO = "`fees` for `fee`"
    OMISSION = "no `amount`"


def to_json(value: object) -> object:
    """Returns a field as JSON."""
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, datetime):
        return value.isoformat()
    return str(value) if isinstance(value, Decimal) else value


@dataclass(frozen=True)
class Sample:
    """A claim in the words of the sender's release. Without `has_class`, even Python senders write JSON."""

    fields: Fields
    release: Release
    has_class: bool = True
    mistake: Mistake | None = None

    def with_mistake(self, mistake: Mistake) -> Sample:
        return replace(self, mistake=mistake)

    def named_fields(self) -> dict[str, object]:
        """Returns the fields by the names that the release gives them."""
        broker = self.release.edit.broker if self.has_class else "broker"
        return {broker if name == "broker" else name: value for name, value in self.fields.items()}

    def python(self) -> object:
        """Returns what a Python program passes."""
        if not self.has_class:
            return self.json()
        return self.release.module("claims").Claim(**self.named_fields())

    def json(self, *, has_aliases: bool = True) -> dict[str, object]:
        """Returns what any other sender passes."""
        fields = self.named_fields()
        if self.mistake is Mistake.TYPO:
            fields["fees"] = fields.pop("fee")
        if self.mistake is Mistake.OMISSION:
            del fields["amount"]
        return {to_camel(name) if has_aliases else name: to_json(value) for name, value in fields.items()}
