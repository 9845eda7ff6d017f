"""Reads the steps of a run for its timeline, also of runs with 100,000 steps.

`recording` fetches the times of all steps in portions and keeps them, `loops` finds the loops of a workflow,
`folding` folds their rounds, and `lanes` returns what a time window shows, which is always a limited amount.
"""
