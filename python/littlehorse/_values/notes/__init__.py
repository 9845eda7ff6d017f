"""Passes any value as it is: what its JSON would lose travels beside it, as *type notes* (decision 067).

Suppose that `{"total": Decimal("1.50")}` is passed as a `dict[str, Any]`. Its JSON is `{"total": "1.50"}`, so the
receiver would get a string. The note `{"parts": {"total": "decimal"}}` tells the receiver to make that entry a Decimal
again. The notes are kept apart from the JSON, so that the server and other languages still see plain data.

The receiver reads the JSON by its annotation, and then corrects the parts that have a note. The sender finds the notes
by reading the JSON in the same way, and comparing the result with the original. Most values need no notes.

| File | Contents |
|---|---|
| `format.py` | the notes inside a `VariableValue`, and the keys of a note |
| `annotations.py` | the codec of any annotation, including those whose values may need notes |
| `messages.py` | the JSON and the `VariableValue` of any value |
| `describing.py` | finds the notes of a value |
| `restoring.py` | applies the notes |
| `parts.py` | the steps from a value to its parts, which the sender and the receiver must take alike |
| `senders.py` | tells the server who has written a value |
| `unknown_fields.py` | the fields that a record keeps although its class lacks them |
| `files.py` | the `bytes` of Pydantic models, which are base64 outside Python |
| `records.py` | the fields of dataclasses, models, attrs classes and plain objects |
| `derived.py` | the encodings of classes that are not registered |
| `constants.py` | the instances in the variables of modules, which arrive as themselves instead of as copies |
| `rows.py` | the identities, relationships and changes of the rows of an ORM in a value |
| `stand_ins.py` | subclasses of JSON's classes, and the stand-ins for objects whose class cannot be passed |
| `credentials.py` | recognises what may be a credential in the objects of libraries |
| `responses.py` | the encoding that the responses of all HTTP clients share |
| `secrets.py` | the secrets and the masked fields that notes name |
| `exceptions.py` | the encoding of an exception that is passed as a value |
| `classes.py` | the only ways from a name in a note to a class |
| `lazy_imports.py` | imports the module of a class that the program imports only inside a function |
| `program_source.py` | the program's own modules and their syntax trees |
"""
