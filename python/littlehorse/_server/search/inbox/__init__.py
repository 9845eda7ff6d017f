"""Reads user tasks for inboxes.

`rows.py` describes one task, `related_forms.py` adds what other forms say about it, and `listing.py` finds and
orders many. `orders.py` keeps that order between pages.
"""
