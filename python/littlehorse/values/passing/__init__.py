"""Passes values between programs through the converter, and refuses those that would not arrive unchanged.

Workflows, tasks, jobs and direct calls all use it.

| File | Contents |
|---|---|
| `passage.py` | writes a value, and checks that it arrives unchanged |
| `exactness.py` | recognises the values that need no such check |
| `differences.py` | compares a value strictly with the copy that was read back |
| `losses.py` | tells losses from conversions, and explains them |
| `conditions.py` | checks bounds and validators outside a model |
| `booleans.py` | sends `True` as a number where one is declared |
| `unions.py`, `unset_fields.py` | find what a model would always lose |
| `direct_calls.py` | makes the same checks in a direct call |
| `arguments.py` | gives a direct call the arguments and the result that a run gives it |
| `contents.py` | reads the content of an event or a form, in a run and in a direct call |
| `types.py`, `annotations.py` | the type of an annotation, of a field, and of a value |
"""
