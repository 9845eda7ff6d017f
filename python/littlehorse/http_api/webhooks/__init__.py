"""Turns signed requests of other services into starts and correlated events (docs/http-api.md).

`definitions.py` reads their file, `signatures.py` authenticates a delivery, and `deliveries.py` executes it.
"""
