"""Parses the values of options that several commands of the bench have."""

import argparse
import math
from collections.abc import Collection
from pathlib import Path


def listed_names(known: Collection[str], text: str) -> list[str]:
    """Parses names that are separated by commas."""
    names = text.split(",")
    if not set(names) <= set(known):
        raise argparse.ArgumentTypeError(f"choose from {', '.join(known)}")
    return names


def positive_number(text: str) -> float:
    """Parses a finite number above 0."""
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError("give a number above 0")
    return float(text)


def absolute_path(text: str) -> Path:
    """Parses a path for processes that run in another folder."""
    return Path(text).absolute()
