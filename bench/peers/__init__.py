"""Compares this server with other systems, which it installs under `bench/out/`.

`native.py`, `python.py` and `production.py` have the cases, `servers.py` starts the other servers, `tuning.py`
chooses their settings, and `programs/` has a Python application for each system.
"""
