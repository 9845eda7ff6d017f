"""Measures workflows that are compiled from Python functions."""
