"""Implements the command line `lh`, a gRPC client like any other. Only `server` runs the server in this process."""

import os

# Must be set before gRPC is imported. Otherwise gRPC logs certificate errors in addition to our message.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
