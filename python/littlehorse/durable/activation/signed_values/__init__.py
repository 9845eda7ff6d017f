"""Makes a signature bind the values that its form has shown (06/E-8100 to E-8121, decision 206).

A *binding* (`machine/watches.py`) is a variable or a field with the digest of its shown value. A form binds what it
shows. Its signature also binds the variables of callers that have passed the same value, in helpers and in other runs.

| File | Job |
|---|---|
| `watcher.py` | compares the bindings during an activation, and finds out what has changed them |
| `forms.py` | gives a form its values, asks it again after a change, and binds its signature |
| `calls.py` | refuses a call with a value that an event has changed, and passes signatures to other runs |
| `bindings.py` | reads the value of a binding, and keeps the bindings of a run up to date |
| `shown_values.py` | converts a value to what a form shows |
"""
