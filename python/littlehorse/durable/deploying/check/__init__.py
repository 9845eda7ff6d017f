"""Finds what a deployment would do to open runs and schedules (decision 060).

`findings.py` has the result, `borders.py` compares schemas, `names.py` looks for what frozen code takes from a worker's
program by name, `defaults.py` finds the new fields that a task never sets, and `comparison.py` applies them to every
version that is in use.
"""
