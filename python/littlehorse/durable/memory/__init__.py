"""Executes a run in memory, with the worker's own activations and without a server.

`run.py` keeps what the server would keep of one run: its state, its inbox and its open calls (`calls.py`). It executes
no call. Its user decides which call ends next and how, for example from the choices of a test.
"""
