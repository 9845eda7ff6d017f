"""Provides the command line, with UTC as its local time."""

from tests.cli.conftest import clocks, home, lh, restored_logging

__all__ = ["clocks", "home", "lh", "restored_logging"]
