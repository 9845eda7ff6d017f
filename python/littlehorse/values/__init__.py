"""Values of the contract, in the forms in which programs and people give them.

`converter/` converts annotated Python values, `passing/` checks that they arrive unchanged, `schemas/` describes them
for the server and for forms, and `readers/` parses the text that people type. Workers use them through
`compiled/`.
"""
