"""Collects what a workflow reaches, as the units of its version: definitions, constants, imports and live names.

| File | Job |
|---|---|
| `units.py` | the units, and the closures and imports that they stand for |
| `lookup.py` | finds what the names of a definition stand for |
| `checks.py` | refuses what a coroutine cannot do in a run |
| `references.py` | rewrites the names, and has what they stand for frozen too |
| `methods.py` | leaves out the `async` methods that nothing names |
| `review.py` | finds what must stay the worker's own |
"""
