"""Compares the recorded calls of a case with the values that its signers saw (06/E-8124 to E-8129, decision 206).

The comparison uses only values. It knows nothing of the program, so no shape of a program can hide an argument from it.
It states which seen value each argument equals, and never decides which value a signer has meant.

| File | Job |
|---|---|
| `reading.py` | fetches the calls of a case, and says which ones are missing |
| `parts.py` | splits a value into the parts that are compared |
| `rows.py` | says whether a signature has shown some values together |
| `approvals.py` | holds the values of one signature, and finds those that the calls have left out |
| `matching.py` | finds the signatures that have shown the arguments of one call |
| `names.py` | finds the arguments that may have been swapped |
| `rejections.py` | finds the people who have rejected them |
| `sentences.py` | names arguments and seen values in a summary |
| `verdicts.py` | goes through a case, and sums it up for each signature; open it first |
"""
