"""Holds the parts of `Workers`.

* `retrying_workers.py` has the workers that wait for their server, and those of the steps of workflows.
* `former_children.py` finds the child workflows that only earlier versions start.
"""
