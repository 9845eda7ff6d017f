"""Doubles each size that a user chooses, and fails if the cost per unit of work jumps: `make check-sweep`.

```text
run.py       the command line, the table, and the rule for a jump    rows.py   the sizes, and the work at each
programs.py  the workflows                                           costs.py  reads the counters of the processes
trials.py    starts the processes, and counts their instructions     plot.py   draws the result
patient_worker.py is the worker under callgrind
```
"""
