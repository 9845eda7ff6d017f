"""Builds what a WfSpec and its runs store besides values, which `littlehorse._values` converts.

| File | Contents |
|---|---|
| `prefill.py` | converts the values with which a user task begins |
| `assignments.py` | builds the contract's assignments |
| `user_tasks.py` | builds the node of a user task |
| `failures.py` | names the failure of an exception |
"""
