"""Provides the names that programs for the published client import."""
