"""What `lh`, the dashboard, the client and the server know about a run.

`story/` describes the threads and steps of a run as data, `calls/` arranges the steps as a tree of calls and merges
their logs, and `display/` draws both as text. `titles.py` reads its title, `failed_handlers.py` groups the handlers of
events that have failed, and `versions.py` finds the versions that runs need. `search/` describes searches for runs.
`signatures.py` reads who has signed its forms, and what has changed since. `field_names.py` adapts values to
the version that reads them. `declared/` finds the types of entered values, and `step_order.py` the order of steps.
`files.py` finds the files in its values.
`outages.py` and `unserved_queues.py` judge tasks for both the pages and the notifications.
"""
