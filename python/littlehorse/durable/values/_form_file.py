"""Defines a file with its name, for the fields of forms. Stored runs refer to the class by this path."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True)
class File:
    """A file in a form. Unlike a field of the type `bytes`, it keeps the name under which it was uploaded.

    The uploader chooses `name`, so check it before you use it in a path.
    """

    name: str
    content: bytes = field(repr=False)
