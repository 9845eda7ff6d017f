"""Has the rules by which values cross the boundaries between clients, workflows, tasks and other programs.

| File | Contents |
|---|---|
| `sending.py` | writes and reads any value with its type notes |
| `contents.py` | does the same for events and forms, whose senders do not know the annotation |
| `answers.py` | writes the secrets in the answers to a form |
| `masked_fields.py` | finds the paths of the fields that the server must mask |
| `saved_rows.py` | tells a caller which of its database rows a task has saved |
| `arguments.py` | converts a value to its annotation |
| `conditions.py` | applies bounds and validators outside a model |
| `entrances.py` | reads the values that these validators get |
| `booleans.py` | sends `True` as a number where one is declared |
| `factories.py` | stores the defaults that vary |
| `passage.py` | which annotations need no notes, and the error for a result |
| `differences.py`, `unions.py` | find what JSON alone would lose, for shortcuts |
| `losses.py` | the error for a value that cannot be passed |
| `types.py`, `annotations.py` | the type of an annotation, of a field, and of a value |
"""
