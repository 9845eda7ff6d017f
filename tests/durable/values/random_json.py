"""Generates annotations as source text, and JSON for them that is valid about half of the time."""

import random
from collections.abc import Callable
from typing import NamedTuple

DEFINITIONS = """
from datetime import time as clock, timedelta
from typing import Annotated, Literal
from uuid import UUID
from pydantic import ConfigDict, Field
from pydantic.alias_generators import to_camel
from littlehorse.durable import ask, current_run, external_task, receive

class Verdict(enum.Enum):
    CLEAN = "clean"
    FRAUD = "fraud"
class Level(enum.IntEnum):
    LOW = 1
    HIGH = 5
"""

_LEAVES = {
    "int": ["0", "-7", "5", "9223372036854775807", "5.0", '"5"', "5.5", "true"],
    "Annotated[int, Field(ge=1, lt=10, multiple_of=5)]": ["5", "0", "10", "7"],
    "bool": ["true", "false", '"yes"', "1", "2"],
    "float": ["0.1", "5", "-1e22", '"5.5"'],
    "Annotated[float, Field(gt=0, le=0.1)]": ["0.1", "0", "0.10001"],
    "str": ['""', '"a"', r'"\u00e9\n\"]"', '"5"'],
    r"Annotated[str, Field(pattern=r'^\w+$', min_length=2, max_length=6)]": ['"Müller"', '"a"', '"a b"', '"abcdefg"'],
    "Decimal": ['"1.10"', "1.123456789012345678", '"1e3"', '"-0.0000001"', "5", '"1,5"', '" .5"'],
    "Annotated[Decimal, Field(gt=0, max_digits=4, decimal_places=2)]": ['"99.990"', '"0.001"', '"100"', "0", "0.1"],
    "date": ['"2027-01-01"', '"2028-02-29"', '"2027-02-29"', '"1.2.2027"', '"2027-01-01T10:00:00Z"'],
    "datetime": ['"2027-01-01T10:00:00Z"', '"2027-01-01 10:00:00.5+05:30"', '"2027-01-01T25:00:00Z"', "1800000000000"],
    "clock": ['"09:30"', '"09:30:01.25Z"', '"24:30"'],
    "timedelta": ['"PT90S"', '"-P1DT2H0.5S"', '"P2W"', '"P"', "5"],
    "UUID": ['"0F8FAD5B-D9CB-469F-A165-70867728950E"', '"0f8fad5bd9cb469fa16570867728950e"', '"0f8f"'],
    "Verdict": ['"clean"', '"fraud"', '"FRAUD"'],
    "Level": ["1", "5", "2"],
    "Literal['dry-run', 'live']": ['"dry-run"', '"live"', '"Dry-run"'],
    "int | str": ["5", '"5"', "5.5"],
    "date | Verdict": ['"2027-01-01"', '"fraud"', '"a"'],
}
_OTHER_TYPES = ["null", '"a"', "[]", "{}"]
_KEYS = {"str": ['"a"', '"b"'], "int": ['"1"', '"-2"', '"a"'], "Verdict": ['"clean"', '"FRAUD"']}

_MEANINGS = {
    ("int", "5.0"): "5",
    ("Decimal", "1.123456789012345678"): '"1.123456789012345678"',
}
"""With omitted nulls, the differences from Pydantic that this JSON can show (03/E-2212)."""


class Sample(NamedTuple):
    """JSON as it is sent, and as Pydantic needs it to read the same."""

    sent: str
    meant: str


class Form(NamedTuple):
    """An annotation, and a function that draws JSON for it."""

    annotation: str
    sample: Callable[[], Sample]


def _joined(pattern: str, parts: list[Sample]) -> Sample:
    return Sample(*(pattern.replace("*", ", ".join(each[side] for each in parts if each[side])) for side in (0, 1)))


def _member(key: str, value: Sample) -> Sample:
    return Sample(*(f"{key}: {text}" for text in value))


class Forms:
    """Draws forms. `classes` has the source of the records that they need."""

    def __init__(self, seed: int) -> None:
        self._draw, self._seed = random.Random(seed), seed
        self.classes: list[str] = []

    def form(self, depth: int, in_model: bool) -> Form:
        """Returns a form whose records are models if `in_model`, and dataclasses otherwise."""
        inner, draw = self._form(depth, in_model), self._draw
        return Form(
            inner.annotation,
            lambda: inner.sample() if draw.random() < 0.95 else Sample(*[draw.choice(_OTHER_TYPES)] * 2),
        )

    def _form(self, depth: int, in_model: bool) -> Form:
        draw = self._draw
        kind = draw.choice(["leaf", "leaf", "list", "set", "dict", "row", "optional", "record", "record", "tagged"])
        if kind in ("leaf", "set") or depth == 0:
            leaf = self._leaf()
            is_set = kind == "set" and "|" not in leaf.annotation
            return Form(f"set[{leaf.annotation}]", lambda: _joined("[*]", [leaf.sample()] * 2)) if is_set else leaf
        if kind == "record":
            return self.record(depth, in_model)
        if kind == "tagged":
            members = [self.record(depth, in_model, tag) for tag in ("pay", "refund")]
            return Form(" | ".join(each.annotation for each in members), lambda: draw.choice(members).sample())
        item, key = self.form(depth - 1, in_model), draw.choice(list(_KEYS))

        def items(*counts: int) -> Sample:
            return _joined("[*]", [item.sample() for _ in range(draw.choice(counts))])

        return {
            "list": Form(f"list[{item.annotation}]", lambda: items(0, 1, 2)),
            "row": Form(f"tuple[{item.annotation}, {item.annotation}]", lambda: items(1, 2, 2, 2, 3)),
            "optional": Form(f"{item.annotation} | None", lambda: draw.choice([Sample("null", "null"), item.sample()])),
            "dict": Form(
                f"dict[{key}, {item.annotation}]",
                lambda: _joined("{*}", [_member(draw.choice(_KEYS[key]), item.sample())]),
            ),
        }[kind]

    def _leaf(self) -> Form:
        name = self._draw.choice(list(_LEAVES))

        def sample() -> Sample:
            text = self._draw.choice(_LEAVES[name][:2] * 2 + _LEAVES[name])
            return Sample(text, _MEANINGS.get((name, text), text))

        return Form(name, sample)

    def record(self, depth: int, is_model: bool, tag: str | None = None) -> Form:
        """Returns a record with a required field, one that may be null, and one with a default."""
        draw, part = self._draw, self.form(depth - 1, is_model)
        name, has_aliases = f"Record{self._seed}x{len(self.classes)}", is_model and draw.random() < 0.5
        self.classes.append(
            (f"class {name}(BaseModel):\n" if is_model else f"@dataclass\nclass {name}:\n")
            + "    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)\n" * has_aliases
            + (f"    kind: Literal['{tag}']\n" if tag else "")
            + f"    main_part: {part.annotation}\n    note: str | None\n    risk_score: int = 3\n"
        )

        def sample() -> Sample:
            main, risk = draw.choice([("main_part", "risk_score"), *[("mainPart", "riskScore")] * has_aliases])
            members = [_member(f'"{main}"', part.sample()), Sample(draw.choice(["", '"note": null']), '"note": null')]
            optional = [f'"{risk}": 90', '"added": [1]']
            members += [Sample(each, each) for each in optional if draw.random() < 0.5]
            members += [Sample(*[f'"kind": "{draw.choice([tag] * 9 + ["other"])}"'] * 2)] if tag else []
            return _joined("{*}", draw.sample(members, len(members)))

        return Form(name, sample)
