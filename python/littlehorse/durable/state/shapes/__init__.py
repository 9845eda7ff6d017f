"""Describes how the classes of the standard library are stored: as a tag and a flat list of parts.

`registry.py` lists the shapes, which `data.py`, `iterators.py` and `callables.py` add when they are imported.
"""

from littlehorse.durable.state.shapes import callables, data, iterators  # noqa: F401
from littlehorse.durable.state.shapes.registry import BY_CLASS, BY_TAG, LEAVES, NotStorable, Shape, flat, pairs

__all__ = ["BY_CLASS", "BY_TAG", "LEAVES", "NotStorable", "Shape", "flat", "pairs"]
