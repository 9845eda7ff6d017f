"""Measures the figures that the engine promises, and prints them beside their goals: `make bench-goals`.

```text
run.py        the command line, and the order of the cases     figures.py   the goals, the ratios and the table
target.py     the servers under test, and the options          native.py    `throughput` and `poll_gap`, with lh_load
workflows.py  `gap`, `slot_gap` and `capacity`, with lh work   programs/    their workflows
stored.py     `retained`, `sleeping` and `queued`: memory, restart and failover with many runs
```
"""
