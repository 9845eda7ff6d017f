"""Collects what a workflow reaches, as the units of its version (`format/units.py`).

A run must end with the code that it began with, long after the program was edited. So the compiler follows every global
name that the workflow function reaches, and decides for each object how a later worker gets it:

    RATE = 19                       frozen as rows, because it follows from the source
    def fee(cents): ...             frozen as a syntax tree, whose names are followed in turn
    from math import ceil           imported, because it is installed
    client = Client()               worker-supplied: each worker uses its own, because it belongs to that process
    @task async def charge(): ...   a name and a signature; the code of a task is never frozen

| File | Job |
|---|---|
| `freezer.py` | makes that decision: begin there |
| `review.py` | finds what must stay worker-supplied, where only all units together show it |
| `references.py`, `checks.py`, `lookup.py` | rewrite the names in a definition, and refuse what a run cannot do |
| `constants.py` | writes constants as rows |
| `decorators.py`, `decorator_uses.py` | replace the decorators of libraries by ones that a run can resume |
| `unit_table.py`, `units.py` | hold the units while they are collected |
| `methods.py` | leaves out the `async` methods that nothing names |
| `classes.py` | decides whether the statement of a class can be executed again |
| `worker_supplied.py` | finds the classes that worker-supplied code can reach |
| `settings/` | decides whether a variable follows from the source, or belongs to the worker |
| `shared_packages.py` | decides which installed packages are frozen like the project |
"""
