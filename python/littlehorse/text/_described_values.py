"""The text that a run's Variable has in place of a large value (03/E-1138)."""

WITHHELD = "shown when the run waits or ends"
"""The reason for a value that grows while the run executes tasks."""


def description(cls: type, reason: str) -> str:
    """Returns the text that stands for a value of a class."""
    return f"<{cls.__name__}, {reason}>"
