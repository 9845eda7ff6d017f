"""Provides the fixtures of the SDK's tests."""

from tests.support.sdk_fixtures import json_output_of, no_client_settings, published_python, transport

__all__ = ["json_output_of", "no_client_settings", "published_python", "transport"]
