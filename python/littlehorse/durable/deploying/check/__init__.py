"""Finds what a deployment would do to open runs and schedules (decision 060).

| File | Job |
|---|---|
| `comparison.py` | applies the others to every version that is in use: begin there |
| `findings.py` | has the result |
| `borders.py` | compares schemas |
| `names.py` | looks for what frozen code takes from a worker's program by name |
| `defaults.py` | finds the new fields that a task never sets |
| `arguments.py` | finds the parameters that a version never passes |
| `passed_tasks.py` | finds the tasks that all its runs have passed |
"""
