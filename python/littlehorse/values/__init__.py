"""Values of the contract, in the forms in which programs and people give them.

`converter/` converts annotated Python values, and `readers/` parses the text that people type.
"""
