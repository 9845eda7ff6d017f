"""Executes the activations of runs on a worker (decision 056).

| File | Job |
|---|---|
| `worker.py` | the task function: finds the code and the state of a run, and keeps the runs that it has just served |
| `early.py` | executes the activation that follows a task before its report, to send both together |
| `bundle.py`, `entries.py`, `program.py` | the stored form of frozen code, its execution, and its objects' names |
| `live.py` | the variables of the worker's own program, and the objects that runs take from them |
| `versions.py`, `trust.py` | fetch the code of other versions, and decide by its signatures whether it may run |
| `transfer.py` | reads and stages rows that do not fit into a request or a report |
| `run_state.py` | the heap of one run, and the bytes in which the server stores its changes |
| `execution.py`, `outcomes.py` | one activation: gives outcomes to the workflow, and returns what it does next |
| `steps.py` | tells the threads of the branches where to go |
| `borders.py`, `failures.py`, `exceptions.py` | convert the values and exceptions that enter and leave a run |
| `variables.py` | shows the locals of the workflow function as Variables, and applies corrections |
| `shortcuts.py` | allows the server to continue by itself, and catches up with it |
| `masks.py` | decides which values clients must not see |
"""
