"""Reads user tasks for inboxes: `rows.py` describes one task, `listing.py` finds and orders many."""
