"""Streams the content of files, which the server stores apart from the values that name it (decision 227).

A `durable.File` has either its bytes or the *name* of a blob in its field `content`. Whatever converts or stores a file
passes that name on as a text, and only the user's own code loads the bytes.

| File | Contents |
|---|---|
| `name.py` | the name of a blob |
| `descriptions.py` | what people see instead of a name |
| `content.py` | the members of `File` |
| `reader.py` | a blob as a stream |
| `upload.py` | a stream as a blob |
| `server.py` | the blobs of a server |
| `stores.py` | finds the server that has a blob |
"""
