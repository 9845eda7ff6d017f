"""Defines the error for a value that would lose something. Stored workflows know it by the name of this module."""


class Unstorable(ValueError):
    """A value that does not have its type, or that has no stored form."""
