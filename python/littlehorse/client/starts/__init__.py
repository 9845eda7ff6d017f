"""Prepares the starts of both variants of the client.

`workflow_call.py` and `job_call.py` convert a call to inputs, `job_registry.py` registers the definitions of jobs, and
`start_options.py` has the options of a start.
"""
