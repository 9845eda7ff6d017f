"""Implements the RPCs that store, read and search definitions."""
