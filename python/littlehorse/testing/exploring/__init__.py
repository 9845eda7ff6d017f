"""Runs a test once for each *scenario*: a way in which a few things can go wrong in its world (decision 082).

| File | Job |
|---|---|
| `decorator.py` | `explore`, and what it prints |
| `search.py` | chooses the next scenario, and skips equivalent ones |
| `faults.py` | offers what can happen at each turn of a scenario, and makes it happen |
| `loops.py` | bounds the loops that wait for a missing event |
| `scenario.py` | records the choices of a scenario, and tells it |
"""

SUMMARY_START = "Explored "
"""Begins the line that a passing test prints, and that the pytest plugin repeats at the end of a session."""
