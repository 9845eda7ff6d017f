"""Describes a run as a tree of calls: the workflow, its helpers, loops and groups, their steps, and attempts.

| File | Job |
|---|---|
| `records.py` | keeps what the tree needs of each NodeRun and TaskRun |
| `reader.py` | fetches these records in portions, and later only what may have changed |
| `model.py` | the rows of the tree |
| `build.py` | builds the tree from the records; open it first |
| `python_runs.py`, `stacks.py` | nest the steps of a Python workflow as its calls were nested |
| `statements.py` | finds the loops and groups around each line of its source |
| `inference.py` | finds the callers of steps that no call trace covers |
| `thread_runs.py`, `graph_loops.py` | nest the steps of a builder's workflow by its threads and loops |
| `step_rows.py` | gives each step its row |
| `interventions.py` | adds the rescues, migrations, corrections and cancellations |
| `long_waits.py` | finds the waits that a time axis shortens |
| `folding.py` | chooses the rows that people see |
| `log.py` | merges what the workflow and its tasks have logged |
"""
