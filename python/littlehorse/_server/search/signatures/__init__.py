"""Finds the signatures of a period or of a run, whether their runs still exist or not (06/E-5772, E-6520).

| File | Job |
|---|---|
| `records.py` | knows the index, and the ids of the records that keep signatures |
| `reading.py` | reads one signature with the changes in its tree |
| `pages.py` | goes through the signatures of a selection, those of earlier releases first |

`rust/lh_machine/src/signatures/` writes the index and the records.
"""
