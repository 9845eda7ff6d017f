"""Converters that are compiled once per annotation. Workers and activations keep them in their plans.

Each prepared function handles the usual values of its annotation in a single Python call, and gives all others to the
general code in `passing/`, which also raises every error.

| File | Contents |
|---|---|
| `converters.py` | `converter_for`, and the functions that it prepares for each kind of boundary |
| `direct_calls.py` | passes the values of a direct call through them |
| `writers.py` | generates the function that serializes the usual values of an annotation |
| `checks.py` | generates the statements that recognise these values |
| `unset_fields.py` | writes and applies the notes that only name unset fields |
| `source.py` | collects generated statements, and compiles them |
| `readers.py` | the functions that read the usual values |
| `wire.py` | the bytes of a `VariableValue` |
"""

from littlehorse.values.compiled.converters import Converter, converter_for, variable_encoder
from littlehorse.values.compiled.readers import Reader
from littlehorse.values.compiled.writers import Writer

__all__ = ["Converter", "Reader", "Writer", "converter_for", "variable_encoder"]
