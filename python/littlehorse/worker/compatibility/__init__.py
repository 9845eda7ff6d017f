"""Lets a task function serve callers of other releases, or leaves their tasks to other workers.

* `written_calls.py` makes a call as its caller has written it.
* `expected_schemas.py` and `unknown_members.py` find the tasks that do not fit the function.
* `incompatible_tasks.py` declines them.
"""
