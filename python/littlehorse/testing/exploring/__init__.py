"""Runs a test once for each *scenario*: a way in which a few things can go wrong in its world (decision 082).

A scenario is a sequence of *turns*. At each turn, several *moves* are possible: the next task may succeed, fail, time
out or be delayed, its run may be cancelled, and so on. The first move is the usual one, and most of the others count as
*faults*. A scenario is identified by the turns at which it takes another move than the first.

| File | Job |
|---|---|
| `decorator.py` | `explore`, and what it prints |
| `search.py` | chooses the next scenario, and skips equivalent ones |
| `faults.py` | offers what can happen at each turn of a scenario, and makes it happen |
| `loops.py` | bounds the loops that wait for a missing event |
| `scenario.py` | names the moves of a scenario, and prints them |
"""

SUMMARY_START = "Explored "
"""Begins the line that a passing test prints, and that the pytest plugin repeats at the end of a session."""
