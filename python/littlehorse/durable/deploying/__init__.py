"""Registers workflows and tasks with everything that they use, and checks what that does to open runs.

| File | Contents |
|---|---|
| `deployment.py` | collects the workflows and tasks of a program, and registers them in their order: begin there |
| `registration.py`, `stored_code.py` | register one workflow with its bundle |
| `events.py` | registers the events and forms of a workflow |
| `task_schemas.py` | registers one task with its schemas |
| `job_workflow.py`, `job_options.py` | the workflow that executes a task as a job |
| `schedules.py`, `limits.py`, `declarers.py` | store the schedules and limits that are declared, and end the others |
| `ownership.py` | claims the definitions for their applications, and prunes them |
| `callees.py` | binds a workflow to the tasks and workflows of other programs |
| `check/` | finds what a deployment would do to open runs |
| `review/` | shows the stored code of a version as Python, before an operator signs it |
"""

CALL_SECONDS = 30
"""Deadline of each request."""
