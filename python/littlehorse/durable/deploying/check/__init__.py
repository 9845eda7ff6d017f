"""Finds what a deployment would do to open runs and schedules (decision 060).

An open run keeps the frozen code and classes of its version, but its tasks are executed by the newest workers. So an
edit that is correct within the new program can still break the run. For example, the run cannot pass a required field
that the argument of its next task has gained. The check finds the versions that are still in use, and compares what
each version expects with what the new program provides.

| File | Contents |
|---|---|
| `comparison.py` | applies the other modules to every version that is in use: begin there |
| `findings.py` | the result |
| `callers.py` | finds the workflows of other programs that depend on the deployment |
| `child_results.py` | decides whether the callers of a workflow can read its new result |
| `removals.py` | finds the functions that have left an application, and are still needed |
| `boundaries.py` | compares the schemas of tasks, children, events, forms and schedules |
| `exceptions.py` | compares the exceptions of functions with those that other applications catch |
| `task_bodies.py` | finds what a task does although only a workflow can |
| `shared_events.py` | finds the events that several applications receive by a key |
| `deadlocks.py` | finds the limits that a workflow shares with a child that it awaits |
| `task_defs.py` | compares the tasks with their TaskDefs |
| `frozen_code.py` | finds whether the new workers can execute the stored code of a version |
| `names.py` | looks for what frozen code takes from a worker's program by name |
| `worker_supplied_data.py` | finds edits of the data that open runs read from their worker |
| `new_encodings.py` | names the files and times that a new version reads in another way |
| `retention.py` | finds the stored runs that a new version keeps for longer, and what outlives a retention |
| `defaults.py` | finds the new fields that a task never sets |
| `arguments.py` | finds the parameters that a version never passes |
| `passed_tasks.py` | finds the tasks that the open runs of a version will not call again |
"""
