"""Provides the command line."""

from tests.cli.conftest import clocks, home, lh, restored_logging

__all__ = ["clocks", "home", "lh", "restored_logging"]
