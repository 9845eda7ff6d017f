"""Serves the objects of a worker that hold frozen code: `copies.py` copies them, and `names.py` names their parts."""
