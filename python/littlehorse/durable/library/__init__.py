"""What frozen code gets in place of asyncio, `contextlib`, `itertools` and the primitives of `littlehorse.durable`.

The parts that a workflow reaches are lowered and frozen with it, so a version keeps their behaviour, and these files
can change freely. They may use the machine only through `runtime.py`, and never run as they are.

A parameter `_place_` gets the number of the call in the workflow's source, by which an operation finds its node.
`substitutes.py` says what replaces what.
"""
