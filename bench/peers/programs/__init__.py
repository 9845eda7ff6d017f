"""The same Python application for each system, as `python -m bench.peers.programs.NAME ROLE --server HOST:PORT`."""
