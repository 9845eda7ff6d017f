"""Finds what a deployment would do to open runs and schedules (decision 060).

`findings.py` has the result, `borders.py` compares schemas, `names.py` looks for what frozen code takes from a worker's
program by name, and `comparison.py` applies both to every version that is in use.
"""
