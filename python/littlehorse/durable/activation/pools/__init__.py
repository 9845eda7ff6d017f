"""Keeps a run from losing the work of a *pool*: of branches that share a queue, a semaphore, a lock or an `each`.

| File | Job |
|---|---|
| `effects.py` | reads from frozen code which queues it uses, and whether it executes a step |
| `paths.py` | finds the statements that a frame may execute next |
| `flows.py` | reads from frozen code which variables get the items of a queue, and pass them on |
| `held_items.py` | finds the variables in which items wait for a step |
| `final_flushes.py` | finds the variables that the workflow function has passed on after its last `join` |
| `deferred_steps.py` | finds the branches that sleep before a step, which count although they share nothing |
| `members.py` | decides from these whether a branch has work left |
| `remaining_work.py` | fails a run whose end would cancel a member of a pool that has work left |
| `dead_pools.py` | finds out that a run waits for a queue whose workers have died |
"""
