"""Counts what a task and an order cost, precisely enough to show a change of one percent: `make bench-cost`.

```text
run.py          the command line and the table          meters.py      what each meter counts
builds.py       a build under test, and its recordings  callgrind.py   runs valgrind, and reads its profiles
paired_time.py  the processor time of two workers       live_server.py a real server under callgrind
probes/         the programs that are measured, which run on the Python of each build
```
"""
