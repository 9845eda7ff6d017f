"""Decides how many tasks a worker has at a time.

`slots.py` limits one function, `total_limit.py` several together, and `prefetch.py` polls in advance.
"""
