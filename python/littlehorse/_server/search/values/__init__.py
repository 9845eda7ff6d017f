"""Evaluates the variable filters of a search for runs (07/W-7), and reads the values that its rows show.

| Module | Purpose |
|---|---|
| `workflow_versions` | finds the type of a variable among the versions of a workflow, and whether it is indexed |
| `locations` | finds where each version has a value that was renamed or added |
| `contents` | takes the compared parts out of a variable |
| `conditions` | checks the filters of a request, and tests values |
| `value_index` | finds the runs that satisfy a condition in the indexes |
| `range_index`, `range_search` | answer a range from the keys of those indexes |
| `run_values` | tests conditions on the record of a run, and summarises it |
"""
