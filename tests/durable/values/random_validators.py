"""Draws annotations with validators outside any model, and JSON that they may accept."""

import json
import random
from collections.abc import Callable
from typing import Any

from tests.durable.values.test_validated_once import HEAD

# An annotation, and a function that draws its JSON. Most validators change their own result again.
TEXTS: dict[str, Callable[[random.Random], Any]] = {
    "Annotated[str, AfterValidator(str.swapcase)]": lambda draw: "Ann",
    "Annotated[str, StringConstraints(strip_whitespace=True, to_upper=True, max_length=3)]": lambda draw: " a ",
    "Annotated[str, AfterValidator(lambda it: it + ' x '), StringConstraints(strip_whitespace=True)]": lambda draw: "a",
}
LEAVES = TEXTS | {
    "Annotated[int, AfterValidator(counted)]": lambda draw: draw.randrange(130),
    "Annotated[int, Field(lt=95), AfterValidator(lambda it: it * 100), Field(gt=-1)]": lambda draw: draw.randrange(130),
    "Annotated[int, BeforeValidator(counted), AfterValidator(lambda it: it * 2)]": lambda draw: draw.randrange(130),
    "Annotated[int, WrapValidator(lambda it, read: counted(read(it)))]": lambda draw: draw.randrange(130),
    "Annotated[int, PlainValidator(counted)]": lambda draw: draw.randrange(130),
    "Annotated[int | None, AfterValidator(lambda it: counted(it or 0))]": lambda draw: draw.choice((None, 5, 99)),
    "Annotated[Decimal, AfterValidator(lambda it: round(it, 2) + counted(0))]": lambda draw: "9.999",
    "Annotated[Decimal, BeforeValidator(lambda it: it.replace(',', '') + '1')]": lambda draw: "1,000.5",
    # Pydantic's other markers, and classes that stand for a validator. "YUdrPQ==" is base64 of base64.
    "pydantic.Base64Str": lambda draw: draw.choice(("YUdrPQ==", "YUdrPQ==", "no base64")),
    "pydantic.Json[str]": lambda draw: json.dumps(json.dumps("quoted")),
    "pydantic.JsonValue": lambda draw: {"sizes": [1, None]},
    "pydantic.FutureDate": lambda draw: draw.choice(("2999-01-01", "2999-01-01", "2001-01-01")),
    "pydantic.PastDate | None": lambda draw: draw.choice((None, "2001-01-01", "2999-01-01")),
    "pydantic.DirectoryPath": lambda draw: draw.choice((".", ".", "no such folder")),
    "Annotated[str, pydantic.ValidateAs(int, lambda it: str(it + 1))]": lambda draw: draw.choice(("7", "7", "x")),
    "Literal['all'] | Annotated[str, AfterValidator(str.swapcase)]": lambda draw: draw.choice(("all", "Ann")),
}
RECORDS = (
    "@dataclass\nclass {name}:\n    part: {part}\n    size: Annotated[int, AfterValidator(counted)] = 5\n",
    "@dataclass(frozen=True)\nclass {name}:\n    part: {part}\n    size: int = 5\n    seen: str = ''\n"
    "    def __post_init__(self): object.__setattr__(self, 'seen', self.seen + repr(self.part))\n",
    "class {name}(TypedDict, total=False):\n    part: {part}\n    size: Annotated[int, AfterValidator(counted)]\n",
)
ROW = "class {name}(NamedTuple):\n    part: {part}\n    size: Annotated[int, AfterValidator(counted)] = 5\n"


def draw_annotated(draw: random.Random) -> tuple[str, str, Any]:
    """Returns the source of some definitions, an annotation that uses them, and data that may be valid."""
    source = HEAD + "import pydantic\nfrom typing import Literal, NamedTuple, TypedDict\n"
    part = draw.choice(list(LEAVES))
    data = LEAVES[part](draw)
    for number in range(draw.randrange(3)):
        name, key, has_size = f"Part{number}", draw.choice(list(TEXTS)), draw.random() < 0.5
        shapes = [
            ("", f"list[{part}]", [data, data]),
            ("", f"dict[{key}, {part}]", {TEXTS[key](draw): data}),
            ("", f"tuple[{part}, int]", [data, 1]),
            ("", f"list[{part} | None]", [None, data]),
            ("", f"Annotated[list[{part}], AfterValidator(lambda it: it + it[:1]), Field(max_length=2)]", [data]),
            (f"type {name} = {part}\n", name, data),
            (ROW.format(name=name, part=part), name, [data, 5] if has_size else [data]),
            *(
                (it.format(name=name, part=part), name, {"part": data} | ({"size": 5} if has_size else {}))
                for it in RECORDS
            ),
        ]
        definition, part, data = draw.choice(shapes)
        source += definition
    return source, part, data
