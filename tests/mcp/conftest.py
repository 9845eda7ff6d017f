"""Provides a server with workflows for each test."""

from tests.client.conftest import workflows

__all__ = ["workflows"]
