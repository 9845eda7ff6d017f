"""Calls the functions of tasks.

* `task_function.py` selects the event loop, a thread or a process.
* `hooks.py` runs the application's hooks around a function.
* `processes.py` is the pool of processes, and `pool_process.py` runs in each of them.
* `forks.py` separates the processes that a function forks from the worker.
"""
