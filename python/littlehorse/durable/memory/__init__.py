"""Executes a run in memory, with the worker's own activations and without a server.

`run.py` keeps what the server would keep of one run: its state, its inbox and its open calls (`calls.py`). It executes
no call. The code that drives it, such as a test world or a replay, decides which call ends next and how.
"""
