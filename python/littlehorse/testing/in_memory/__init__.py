"""Plays the server for a test, in its thread. Workflows and tasks are executed by the code of a real worker.

| File | Job |
|---|---|
| `world.py`, `handles.py` | what a test calls |
| `director.py`, `agenda.py` | choose what happens next, and move the clock |
| `engine.py`, `runs.py` | do what the server does with the steps of runs |
| `events.py` | gives events and answers to the calls that wait for them |
| `rescues.py` | continues failed runs |
| `catalog.py` | compiles workflows, and follows `mock.patch` |
| `results.py` | caches the results of the activations that the scenarios of a test have in common |
| `tasks.py`, `execution.py` | decide what a task executes, and execute one attempt |
| `sizes.py`, `schemas.py` | refuse the values that a server refuses |
| `failures.py`, `masks.py` | describe failures and masked fields as the server does |

`tests/testing/oracle` compares all this with a real server.
"""
