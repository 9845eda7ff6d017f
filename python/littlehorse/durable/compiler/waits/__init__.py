"""Lowers what a workflow waits for: asyncio's concurrency and timeouts, events, people and child workflows.

A task of asyncio becomes a thread, which is called a branch here. A cancellation is a variable that ends the node at
which a thread waits (03/E-1007), so `finally` clauses are ordinary code. The files register their constructs in
`lower/hooks.py`.

| File | Job |
|---|---|
| `timers.py` | `sleep`, `timeout`, `wait_for` |
| `calls.py` | calls whose arguments are evaluated before they are awaited |
| `branches.py` | the threads of such calls, and waiting for them |
| `fan_out.py`, `outcomes.py` | `gather` and `each`; results that may be exceptions |
| `task_groups.py`, `exception_groups.py` | `TaskGroup`; `except*` |
| `locks.py` | `Semaphore`, `Lock`, `Event` |
| `events.py`, `forms.py`, `contents.py` | `receive`, `on`, `emit`, `until`; `ask`; checks of what they get |
| `children.py` | child workflows |
| `exclusion.py` | keeps other threads from running between two `await`s |
"""

from littlehorse.durable.compiler.waits import (  # noqa: F401  # they register their constructs
    children,
    events,
    exception_groups,
    fan_out,
    forms,
    locks,
    task_groups,
    timers,
)
