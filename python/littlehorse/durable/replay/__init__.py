"""Executes a new version against the recorded steps of a run, for a rescue or a rerun (03/E-3000, decision 084).

    total = price * 19              # the bug: this should be 1.19
    await reserve(order)
    await charge(total)             # fails

Retrying `charge` after a fix would not help, because the stored state already has the wrong `total`. A replay therefore
executes the fixed code from an earlier point, in memory. Calls that the run has already made, such as `reserve`, get
their recorded outcomes and are not executed again. The run then continues from the resulting state.

These terms are used throughout the package:

* The *record* is what the server has stored about the run: its input, calls, outcomes and corrections.
* A *play* is one execution of code against the record. A replay compares several plays.
* A *moment* is the workflow's reaction to one outcome. The *wrong moment* is the first moment that has raised the error
  or has computed a failed call.
* A *withheld* failure is not given to the new code, so its call stays open and is retried.
* An open step is *adopted* if its work goes on for a call of the new code.
* A *doubt* is a risk that the operator must accept by forcing the rescue.

| File | Job |
|---|---|
| `decision.py` | chooses where the new code begins, and whether the operator must confirm the result: begin there |
| `record.py`, `arguments.py` | read what the run has done, and make its calls comparable |
| `play.py` | executes code in memory, and gives it recorded outcomes in their order |
| `matching.py` | finds the recorded call for each call that the code makes |
| `items.py` | refuses a play that may confuse the items of a loop |
| `values.py` | compares the values at which plays arrive |
| `answer.py`, `report.py` | turn a play into the result for the server, and describe it for people |
"""
