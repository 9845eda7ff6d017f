"""The text that a run's Variable has in place of a large value (03/E-1138)."""

WITHHELD = "shown when the run waits or ends"
"""The reason for a value with many items that changes while the run executes tasks."""

IN_PIECES = "stored in pieces"
"""The reason for a long value that keeps changing. Reads of the Variable return the value itself (03/E-6104)."""

TOO_LARGE = "too large to show"
"""The reason for a value that the server would not accept."""


def description(cls: type, reason: str) -> str:
    """Returns the text that stands for a value of a class."""
    return f"<{cls.__name__}, {reason}>"


def is_description(text: str, reason: str) -> bool:
    """Returns whether a text stands for a value of any class, for this reason."""
    return text.startswith("<") and text.endswith(f", {reason}>")
