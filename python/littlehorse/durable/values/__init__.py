"""Describes how a run stores Python values.

| File | Contents |
|---|---|
| `types.py` | the types that the compiler infers; a type determines the stored form of its values |
| `annotations.py` | the type of an annotation, of a field, and of a constant |
| `passing.py` | checks that values arrive unchanged in a run, and in a task |
| `differences.py` | compares a value strictly with the copy that was read back |
| `losses.py` | tells losses from conversions, and explains them |
| `unions.py` | finds the unions in models that would always lose a member |
| `direct_calls.py` | makes the same checks in a direct call |
| `arguments.py` | gives a direct call the arguments and the result that a run gives it |
| `contents.py` | reads the content of an event or a form, in a run and in a direct call |
| `failures.py` | the stored form of an exception |
"""
