"""Keeps a run from losing the work of its remaining branches: their later steps, and the items of their queues.

A *pool* consists of the branches that share a queue.

| File | Job |
|---|---|
| `effects.py` | reads from frozen code which queues it uses, and whether it executes a step |
| `paths.py` | finds the statements that a frame may execute next |
| `flows.py` | reads from frozen code which variables get the items of a queue, and pass them on |
| `held_items.py` | finds the variables in which items wait for a step |
| `final_flushes.py` | finds the variables that the workflow function has passed on after its last `join` |
| `known_values.py` | evaluates the guards whose outcome no remaining code can change |
| `outlooks.py` | reads what code may do from some blocks on, and in its helpers |
| `later_steps.py` | decides from these two whether a branch may still execute a step |
| `members.py` | decides from all these whether a branch has work left |
| `remaining_work.py` | fails a run whose end would cancel a branch that has work left |
| `dead_pools.py` | finds out that a run waits for a queue whose workers have died |
"""
