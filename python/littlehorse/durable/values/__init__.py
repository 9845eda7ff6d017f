"""Builds what a WfSpec and its runs store besides values, which `littlehorse.values` converts.

| File | Contents |
|---|---|
| `signature.py` | describes the parameters of a workflow for clients |
| `assignments.py` | builds the contract's assignments |
| `failures.py` | names the failure of an exception |
"""
