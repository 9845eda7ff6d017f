"""Serves the activations of a workflow in a worker: gets their code and state, and returns their results.

All of it runs in the thread of an activation, so a call to the server simply blocks. Open `worker.py` first.

| File | Job |
|---|---|
| `worker.py` | the task function `WORKFLOW-python-step`: one activation from its request to its report |
| `early.py` | executes the activation that follows a task before the task's report, to send both together |
| `states.py`, `cache.py` | get the state of a run: from the runs that were served last, or from its rows |
| `versions.py`, `trust.py` | fetch the code of other versions, and decide by its signatures whether it may run |
| `trust_report.py` | tells the server which keys this worker trusts |
| `comparison.py`, `stored_values.py` | compare the settings in a stored version with those of this worker |
| `replays.py` | fetches the versions, the record and the states that a replay needs |
| `interruption.py` | interrupts code of a workflow that runs for too long |
| `transfer.py` | reads and stages rows that do not fit into a request or a report |
"""
