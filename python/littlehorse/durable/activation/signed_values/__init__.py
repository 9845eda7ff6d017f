"""Makes a signature bind the values that its form has shown (06/E-8100 to E-8123, decision 206).

A *binding* (`machine/watches.py`) is a variable or a field with the digest of its shown value. A form binds what it
shows. Its signature also binds the variables of callers that have passed the same value, in helpers and in other runs.

| File | Job |
|---|---|
| `watcher.py` | compares the bindings during an activation, and finds out what has changed them |
| `forms.py` | gives a form its values, asks it again after a change, and binds its signature |
| `calls.py` | refuses a call with a value that an event has changed, and passes signatures to other runs |
| `relatives.py` | notices when a shown value and a copy or a source of it no longer agree |
| `additions.py` | notices the items that an event adds to a source of a shown value |
| `stale_copies.py` | recognises a replaced amount by its value, wherever it was kept |
| `detours.py` | finds the calls that get an unsigned value through such a variable, or through a loop |
| `matters.py` | finds what a form concerns, so that a deputy can sign several forms of a batch |
| `identifiers.py` | recognises the values that identify it |
| `batch_items.py` | finds the item of a list that a form shows |
| `bindings.py` | reads the value of a binding, and keeps the bindings of a run up to date |
| `shown_values.py` | converts a value to what a form shows |
"""
