"""Implements `lh work` and `lh dev`, which run workers in supervised processes. Open `work.py` first."""
