"""Reads functions: `source.py` finds their syntax trees, `names.py` their variables, `changes.py` what they change."""
