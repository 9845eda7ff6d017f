"""Writes a raised exception into the report of a failure. `values/errors.py` says what an exception consists of.

* `writer.py` has the stored encoding. Unlike that of a value, it has a fixed size, and leaves out what does not fit.
* `library_objects.py` chooses what an object of a library contributes.
"""
