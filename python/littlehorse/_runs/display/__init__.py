"""Draws the description of a run as text, for `lh runs describe` and the dashboard. Open `run_tree` first."""
