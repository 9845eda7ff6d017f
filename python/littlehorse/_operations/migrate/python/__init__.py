"""Creates migration plans for Python workflows.

`version` reads the steps and the graph of one version, and `plan` pairs the steps. For WfSpecs that earlier releases
have compiled, `values` finds out which variables a step needs, and `plan` keeps only the pairs at which a run can move.
"""
