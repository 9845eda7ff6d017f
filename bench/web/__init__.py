"""Measures how the web process affects the server."""
