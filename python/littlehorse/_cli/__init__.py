"""Implements the command line `lh`, a gRPC client like any other. Only `server` runs the server in this process.

A command has a current spelling, such as `lh runs get`, and may have an earlier one, such as `lh get wf-run`. Scripts
parse the output of the earlier spelling, so it keeps the contract's words and order. Commands choose between the two
outputs with `is_current()` and `word(current, earlier)` from `_runs/display/spelling.py`.
"""

import os

# Must be set before gRPC is imported. Otherwise gRPC logs certificate errors in addition to our message.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
