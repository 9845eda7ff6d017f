"""Compares two runs: `recording` has the times of their steps, which `step_totals` sums up and `ways` orders."""
