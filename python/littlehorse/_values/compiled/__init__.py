"""Converters that are compiled once per annotation. Workers and activations keep them in their plans.

The general code in `passing/` writes a value, reads it back and compares the two, which is too slow for every task.
Most values need none of that: they have exactly the declared classes, and JSON keeps all of them. These are the *usual*
values. Each function here handles the usual values of its annotation in a single call, and gives all others to the
general code in `passing/`, which also raises every error.

| File | Contents |
|---|---|
| `converters.py` | `converter_for`, and the functions that it prepares for each kind of boundary |
| `direct_calls.py` | passes the values of a direct call through the converters |
| `writers.py` | generates the function that serializes the usual values of an annotation |
| `checks.py` | generates the statements that recognise the usual values |
| `unset_fields.py` | writes and applies the notes that only name unset fields |
| `source.py` | collects generated statements, and compiles them |
| `readers.py` | the functions that read the usual values |
| `wire.py` | the bytes of a `VariableValue` |
"""

from littlehorse._values.compiled.converters import Converter, converter_for, variable_encoder
from littlehorse._values.compiled.readers import Reader
from littlehorse._values.compiled.writers import Writer

__all__ = ["Converter", "Reader", "Writer", "converter_for", "variable_encoder"]
