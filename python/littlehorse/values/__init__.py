"""Values of the contract, in the forms in which programs and people give them.

`converter/` converts annotated Python values, `notes/` adds what their JSON would lose, and `registry/` has the types
that JSON lacks. `passing/` has the rules of each border, `schemas/` describes values for the server and for forms, and
`readers/` parses the text that people type. Workers use them through `compiled/`.
"""
