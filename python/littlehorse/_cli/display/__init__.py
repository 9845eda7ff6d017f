"""Prints objects, runs and tables."""
