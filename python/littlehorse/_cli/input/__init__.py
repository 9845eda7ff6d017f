"""Parses values of the command line."""
