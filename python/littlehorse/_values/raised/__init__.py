"""Writes a raised exception into the report of a failure. `_values/errors.py` says what an exception consists of.

* `writer.py` has the stored encoding. Unlike that of a value, it has a maximum size, and omits what does not fit.
* `library_objects.py` chooses the attributes that are sent of a library's object inside an exception.
* `caught_content.py` builds the content of a business exception for the workflow that catches it.
"""
