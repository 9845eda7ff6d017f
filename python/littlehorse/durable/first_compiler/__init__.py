"""Executes the steps of WfSpecs that earlier releases compiled from Python, so that their open runs finish.

The first compiler translated a workflow into nodes, instead of freezing its code. Such a WfSpec has a task, called a
*step*, for each part of an expression that the server cannot evaluate, such as `round(total)`. The step carries the
name of an operation and its arguments, never code.

| File | Contents |
|---|---|
| `tasks.py` | the task functions, which load the other files when they get their first step |
| `execution.py` | executes a step |
| `operations.py`, `attributes.py` | the operations of the standard library; the limits on attributes and methods |
| `encoding.py`, `checks.py`, `losses.py` | the stored form of values; the checks that storing loses nothing |
| `user_code.py` | the user's functions and classes by their names |
| `reach.py`, `scopes.py` | the search for them in a workflow |
"""
