"""Tells a signer what a signature will cover, for `lh`, the HTTP API and the assistant tools (06/E-5758).

The facts are those that GetInboxTask has prepared for the inbox, so its masks and rights apply.
"""

from __future__ import annotations

from typing import TypedDict

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._connection.admin.signed_forms_pb2 import ForcedChange
from littlehorse._operations.forms import handed_over_fields, handed_over_text
from littlehorse._runs.signatures import author_text, change_text, circumstance, kind_name
from littlehorse._values.readers.timestamps import from_milliseconds
from littlehorse._values.readers.variables import value_text
from littlehorse.client.catalog.schemas import to_json


class DescribedChange(TypedDict, total=False):
    """A recorded change. It lacks `before` and `value` if the caller may not see them."""

    kind: str
    time: str
    by: str
    name: str
    before: object
    value: object


class SignedValues(TypedDict):
    """The values of a signed form, and their changes."""

    values: dict[str, object]
    changed_values: dict[str, object]
    forced_changes: list[DescribedChange]
    warnings: list[str]


def has_signed_values(found: InboxTask) -> bool:
    """Returns whether a task is a signed form with anything to show. A form of an earlier release may have changes."""
    return found.has_recorded_values or bool(found.forced_changes)


def signed_values(found: InboxTask) -> SignedValues:
    """Returns the values with which a signed form has opened, and their changes, as JSON."""
    return SignedValues(
        values={shown.name: to_json(shown.value) for shown in found.title_values},
        changed_values={present.name: to_json(present.value) for present in found.changed_values},
        forced_changes=[_described(change) for change in found.forced_changes],
        warnings=signer_warnings(found),
    )


def signer_warnings(found: InboxTask) -> list[str]:
    """Returns the sentences that a person must read before signing."""
    warnings = [f"{change_text(change)}, {circumstance(change)}." for change in found.forced_changes]
    for present in found.changed_values:
        warnings.append(f"{present.name} is now {value_text(present.value)}, but this form shows its earlier value.")
    if found.is_revealed:
        warnings.append(f"Only signers see {', '.join(found.confidential_values)} in full.")
    if names := handed_over_fields(found):
        warnings.append(f"{handed_over_text(found, names)}.")
    return warnings


def _described(change: ForcedChange) -> DescribedChange:
    described = DescribedChange(
        kind=kind_name(change),
        time=from_milliseconds(change.time_ms).ToJsonString(),
        by=author_text(change),
        name=change.name,
    )
    if change.HasField("before"):
        described["before"] = to_json(change.before)
    if change.HasField("value"):
        described["value"] = to_json(change.value)
    return described
