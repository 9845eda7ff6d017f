"""Creates migration plans for Python workflows.

`version` reads the steps and the graph of one version, `values` finds out which variables a step needs and what they
hold, and `plan` pairs the steps and keeps those pairs at which a run can move.
"""
