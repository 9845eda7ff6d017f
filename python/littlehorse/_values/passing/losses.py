"""Defines the error for a value that cannot be passed or stored without a loss.

The class must stay in this module, because stored workflows refer to it by the module's name.
"""


class Unstorable(ValueError):
    """A value does not fit its annotation, or cannot be stored without a loss."""
