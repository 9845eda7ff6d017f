"""Measures the web process, and how it affects the server."""
