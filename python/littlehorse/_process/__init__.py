"""Knows about the process itself: its release, its start, its share of the machine, and the names of its loggers."""
