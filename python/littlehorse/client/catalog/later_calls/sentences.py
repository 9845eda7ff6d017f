"""Names arguments and seen values in the summary of a signature (06/E-8126)."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from littlehorse._text.json_numbers import write_json
from littlehorse.client.catalog.later_calls.approvals import ANSWER, SIGNER, is_entered
from littlehorse.client.catalog.later_calls.matching import Finding
from littlehorse.client.catalog.later_calls.parts import Leaf, shortened
from littlehorse.client.catalog.later_calls.reading import RecordedCall

_EXAMPLES_MAX = 10
"""Number of the values that a sentence of a summary names. The lists beside it have all."""

type Example = tuple[RecordedCall, Finding]


def sentence(beginning: str, parts: Iterable[str]) -> list[str]:
    """Returns a sentence with the first parts, or none if there are no parts."""
    first = list(islice(parts, _EXAMPLES_MAX + 1))
    rest = "; and others" if len(first) > _EXAMPLES_MAX else ""
    return [f"{beginning}: {'; '.join(first[:_EXAMPLES_MAX])}{rest}."] if first else []


def argument_text(example: Example) -> str:
    """Names an argument, and the seen values that it equals."""
    call, found = example
    text = f"{call.name}({found.leaf.path}={write_json(shortened(found.leaf))})"
    return f"{text} is {' or '.join(map(_name, found.equal_to))}" if found.equal_to else text


def call_text(call: RecordedCall, findings: list[Finding]) -> str:
    """Names a call with its first values."""
    values = [f"{it.leaf.path}={write_json(shortened(it.leaf))}" for it in findings[:_EXAMPLES_MAX]]
    is_cut = len(findings) > _EXAMPLES_MAX or call.arguments is None
    return f"{call.name}({', '.join([*values, '…'] if is_cut else values)})"


def value_text(leaf: Leaf) -> str:
    """Names a shown or entered value."""
    return f"{_name(leaf.path)}={write_json(shortened(leaf))}"


def rival_text(call: str, leaves: list[Leaf]) -> str:
    """Names the value, or the part of all items of a list, that a call has not got."""
    return f"{call} without {value_text(leaves[0]) if len(leaves) == 1 else _name(leaves[0].place)}"


def prefill_text(leaf: Leaf) -> str:
    """Names a value that a field had before the signer changed it."""
    return f"{leaf.path.removeprefix(f'{ANSWER}.')}={write_json(shortened(leaf))}"


def _name(path: str) -> str:
    if path == SIGNER:
        return "the signer's name"
    return f"the answer {path.removeprefix(f'{ANSWER}.')}" if is_entered(path) else f"the shown value {path}"
