"""Fixtures of the dashboard's tests that these tests share."""

from tests.web.dashboard.conftest import unused_address

__all__ = ["unused_address"]
