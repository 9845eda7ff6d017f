"""What the server and its interfaces share about searches for runs. Only the server evaluates filters.

| Module | Purpose |
|---|---|
| `kinds` | converts values to the Python objects by which they are compared |
| `declared` | describes the variables and fields that a filter can name |
| `query` | adds ranges, alternatives and options to the contract's request |
| `typed_filters` | parses the filters that people type |
"""
