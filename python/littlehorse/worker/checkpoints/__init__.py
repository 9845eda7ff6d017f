"""Serves the checkpoints of a task: `matching.py` finds the stored one of a call, and `values.py` converts results."""
