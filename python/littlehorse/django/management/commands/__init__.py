"""`manage.py lh` and `manage.py lh_outbox`."""
