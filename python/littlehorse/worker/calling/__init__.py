"""Calls the functions of tasks.

* `task_function.py` selects the event loop, a thread or a process.
* `activations.py` gives the activations of Python workflows their calls and previews.
* `threads.py` is the pool of threads. `function_queue.py` gives it plain functions, and `task_threads.py` other calls.
* `traits.py` has what the decorators of `littlehorse.durable` say about a function.
* `event_loop.py` protects the loop from the libraries of tasks.
* `hooks.py` runs the application's hooks around a function.
* `exception_details.py` describes an exception, so that a workflow can catch it.
* `processes.py` is the pool of processes, and `pool_process.py` runs in each of them.
* `memory.py` measures the memory of a process.
* `forks.py` separates the processes that a function forks from the worker.
"""
