"""Runs a test once for each *story*: a way in which a few things can go wrong in its world (decision 082).

| File | Job |
|---|---|
| `decorator.py` | `explore`, and what it prints |
| `search.py` | chooses the next story, and skips equivalent ones |
| `faults.py` | offers what can happen at each turn of a story, and makes it happen |
| `loops.py` | bounds the loops that wait for a missing event |
| `story.py` | records the choices of a story, and tells it |
"""

SUMMARY_START = "Explored "
"""Begins the line that a passing test prints, and that the pytest plugin repeats at the end of a session."""
