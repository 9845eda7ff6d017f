"""Converts between the values of Python programs, the text that people type, and the values of the contract.

The argument of `await charge(order)` takes this path:

1. The activation (`durable/activation/plan.py`) asks `compiled/converters.py` for the writer of the parameter's
   annotation. That writer handles the usual values itself, and gives any other one to `Sender` in `passing/sending.py`.
2. `notes/messages.py` writes the JSON. `registry/` has the encodings of the classes that JSON lacks, and loads those
   of a library from `littlehorse._integrations`.
3. `notes/describing.py` reads the JSON as the task will, and writes what is missing as *type notes*. `Sender` tries the
   notes, and refuses a value that would not arrive as it is.
4. The server stores both, and the worker (`worker/task_arguments.py`) asks `compiled/converters.py` for the reader.
   `converter/` reads the JSON by the annotation, and `notes/restoring.py` applies the notes.

Results, events, checkpoints and progress take the same path. The sender of an answer to a form writes no notes.

| Also here | Contents |
|---|---|
| `boundaries.py` | how the boundaries differ |
| `classes.py` | whether a class belongs to the program or to a library, and which fields it has |
| `errors.py` | takes exceptions apart, and rebuilds them |
| `raised/` | writes a raised exception into the report of a failure |
| `schemas/` | describes values for the server and for forms |
| `readers/` | parses the text that people type |
"""
