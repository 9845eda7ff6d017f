"""Turns signed requests of other services into starts and correlated events (docs/connect/http-api.md).

`deliveries.py` executes them. `littlehorse._web.settings` reads their file and checks their signatures.
"""
