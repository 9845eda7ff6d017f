"""Executes a new version against the recorded steps of a run, for a rescue or a rerun (03/E-3000, decision 084).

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
