"""Serves the data and the programs of earlier releases.

| File | Contents |
|---|---|
| `checkpoint_labels.py` | reads the checkpoints that were stored without type notes |
| `contents.py` | lets the content of a caught business exception also be read as a `VariableValue` |
| `losses.py` | refuses the values that JSON would change, for the WfSpecs that have no type notes |
"""
