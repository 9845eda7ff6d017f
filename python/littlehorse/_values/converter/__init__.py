"""Converts between annotated Python values and values of the contract.

Values are written according to their own type (`json_values`); their annotation determines the type in the contract and
how they are read (`codec`). `reflection` takes annotations apart, also for `schemas/` and `passing/`.

| Annotation | As a variable | Inside JSON |
|---|---|---|
| `str`, `int`, `float`, `bool` | STR, INT, DOUBLE, BOOL | unchanged |
| `datetime` | TIMESTAMP; read as UTC | ISO 8601 text with or without a zone, as in the value |
| `bytes` | BYTES | base64 text |
| `WfRunId` | WF_RUN_ID | object, as protobuf's JSON format has it |
| `date`, `time`, `timedelta`, `Decimal`, `UUID` | STR | the same text |
| an Enum, a `Literal` | STR or INT, depending on the values | the value |
| a dataclass, a TypedDict, a pydantic model | JSON_OBJ | object |
| a NamedTuple, a tuple of fixed length | JSON_ARR | array |
| `list[T]`, `set[T]`, `tuple[T, ...]` | native array; JSON_ARR if T has no type of the contract | array |
| `dict[K, V]` | native map; JSON_OBJ if K or V has no type of the contract | object, keys as text |
| a class of `@lh_struct_def` | its StructDef | object by attribute names |
| a union | the common type of all members, else JSON_OBJ `{"value": ...}` | like the member |

Existing libraries do not fit: msgspec rejects unions of two dataclasses or of two kinds of text, and pydantic models in
any union. cattrs converts any value to text or bool, and needs a hook for five of the types above. Neither supports the
types of the contract, nor reports which field is unsupported when a function is registered.
"""

from littlehorse._values.converter.codec import TypeCodec, UnsupportedAnnotation, ValueMismatch
from littlehorse._values.converter.codec_builder import codec_for
from littlehorse._values.converter.json_values import dump_json, json_text

__all__ = ["TypeCodec", "UnsupportedAnnotation", "ValueMismatch", "codec_for", "dump_json", "json_text"]
