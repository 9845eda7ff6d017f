"""Executes a mock as the task that it replaces. Open `replacements.py` first."""
