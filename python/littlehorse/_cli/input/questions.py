"""Asks the user at a terminal."""

import sys


def can_ask() -> bool:
    """Returns whether somebody would see a question, and could answer it."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def agrees(question: str) -> bool:
    """Returns whether the user answers a question with yes."""
    print(f"{question} [y/N] ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")
