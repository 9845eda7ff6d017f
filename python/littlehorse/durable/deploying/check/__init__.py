"""Finds what a deployment would do to open runs and schedules (decision 060).

| File | Contents |
|---|---|
| `comparison.py` | applies the other modules to every version that is in use: begin there |
| `findings.py` | the result |
| `callers.py` | finds the workflows of other programs that depend on it |
| `removals.py` | finds the functions that have left an application, and are still needed |
| `boundaries.py` | compares the schemas of tasks, children, events, forms and schedules |
| `exceptions.py` | compares the exceptions of functions with those that other applications catch |
| `shared_events.py` | finds the events that several applications receive by a key |
| `deadlocks.py` | finds the limits that a workflow shares with a child that it awaits |
| `task_defs.py` | compares the tasks with their TaskDefs |
| `frozen_code.py` | finds whether the new workers can execute the stored code of a version |
| `names.py` | looks for what frozen code takes from a worker's program by name |
| `defaults.py` | finds the new fields that a task never sets |
| `arguments.py` | finds the parameters that a version never passes |
| `passed_tasks.py` | finds the tasks that the runs of a version have passed |
"""
