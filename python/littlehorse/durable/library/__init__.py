"""What frozen code gets in place of asyncio, `contextlib`, `itertools` and the primitives of `littlehorse.durable`.

The originals need a real event loop, or have state that a run cannot store. These replacements are plain Python. The
parts that a workflow reaches are lowered and frozen with it, so a stored version keeps their behaviour. A change of
their code changes the digest of every workflow that reaches it, but docstrings and comments are not frozen. They may
use the machine only through what `format/host.py` declares.

A parameter `_place_` gets the number of the call in the workflow's source, by which an operation finds its node.
`compiler/syntax/substitutes.py` says what replaces what.
"""
