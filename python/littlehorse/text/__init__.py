"""Reads text that people write: ids of runs, properties files, and anything else from a keyboard or an editor."""
