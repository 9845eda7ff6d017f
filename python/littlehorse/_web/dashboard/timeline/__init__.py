"""Arranges the steps of a run by its threads.

`recording` has their times, from which `step_totals` and `ways` compare two runs. `folding` and `lanes` only serve the
released route `/api/view/timeline`.
"""
