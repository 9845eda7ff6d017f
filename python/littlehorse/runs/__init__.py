"""What `lh`, the dashboard, the client and the server know about a run.

`story/` describes a run as data, and `display/` draws that story as text. `versions.py` finds the versions that
runs still need.
"""
