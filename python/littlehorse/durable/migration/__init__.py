"""Moves a run to another version of its workflow (03/E-1156).

`pairs.py` finds what corresponds in two bundles, for workers and for the plans that people read. `rows.py` rewrites the
state of a run. `objects.py` fits its instances to their new classes, and `annotations.py` tests the types of values.
"""
