"""Executes one activation of a run: gives it outcomes, and returns its changed rows and next steps (decision 056).

Nothing here talks to a server; `serving/` does that. Open `execution.py` first.

| File | Job |
|---|---|
| `execution.py`, `outcomes.py` | one activation: gives outcomes to the workflow, and returns what it does next |
| `entries.py`, `program.py` | execute the frozen code of a version, and name its objects |
| `plan.py` | what the activations of a version have in common: its nodes, calls and variables, prepared once |
| `worker_supplied.py` | the variables of the worker's own program, and the objects that runs take from them |
| `run_state.py` | the heap of one run, and the bytes in which the server stores its changes |
| `host.py`, `requests.py` | serve the machine: turn each kind of call into the arguments of its node |
| `arguments/` | argument bindings, and the arguments that a call omits |
| `steps.py` | tells the threads of the branches where to go |
| `joins/` | names the results of a `gather` or an `each` that need no activation of their own |
| `boundaries.py`, `failures.py`, `exceptions.py` | convert the values and exceptions that enter and leave a run |
| `variables.py`, `rendering.py` | show the locals of the workflow function as Variables, and apply corrections |
| `shortcuts.py` | allows the server to continue by itself, and catches up with it |
| `masks/` | decides which values clients must not see |
| `signed_values/` | gives signed forms their values, and notices when these change |
| `call_trace.py`, `log.py` | report what people see of a run: how its calls are nested, and what it has logged |
| `repairs.py` | the worker's part of rescues and reruns |
| `losses.py`, `unstarted_calls.py`, `excused_calls.py` | fail a run with an unread failure or a forgotten call |
| `pools/` | fails a run that would lose the items of a queue, or wait for dead workers |
| `cleanup.py` | tells the failures of a cleanup from the errors that a cancellation has given up |
| `skipped_results.py` | keeps a workflow from using the result of a skipped step |
| `failed_handlers.py` | makes a handler of an event that has failed wait for a rescue |
| `checked_calls.py` | fails a run that misuses a function of this package |
| `new_members.py`, `new_fields.py` | the enum members and the fields of later releases |
| `responses.py` | HTTP responses in the exceptions of tasks |
| `unstorable.py` | explains what a run cannot keep across an `await` |
"""
