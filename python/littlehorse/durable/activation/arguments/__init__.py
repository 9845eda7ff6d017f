"""Applies the call rules in a run: `inputs.py` to the workflow function, and `bound_calls.py` to what it calls."""
