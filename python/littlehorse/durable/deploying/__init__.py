"""Registers workflows and tasks with everything that they use, and checks what that does to open runs.

| File | Contents |
|---|---|
| `deployment.py` | collects the workflows and tasks of a program, and registers them in order: begin there |
| `plan.py` | compares a deployment with the server, and applies its changes to owners, schedules and limits |
| `releases.py`, `digest.py` | keep an older release from replacing a newer one |
| `registration.py`, `stored_code.py` | register one workflow with its bundle |
| `stored_definitions.py` | reads what the server has of all functions in a few calls |
| `events.py` | registers the events and forms of a workflow |
| `task_schemas.py` | registers one task with its schemas |
| `task_origins.py` | tells the tasks of two programs apart that have no application |
| `job_workflow.py`, `job_options.py` | the workflow that executes a task as a job |
| `schedules.py`, `limits.py`, `declarers.py` | store the declared schedules and limits, and end the removed ones |
| `ownership.py` | claims the definitions for their applications, and prunes those that have left the code |
| `callees.py` | binds a workflow to the tasks and workflows of other programs |
| `check/` | finds what a deployment would do to open runs |
| `review/` | shows the stored code of a version as Python, before an operator signs it |
"""

CALL_SECONDS = 30
"""Deadline of each request."""
