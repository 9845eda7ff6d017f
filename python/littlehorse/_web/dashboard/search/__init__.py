"""The search box: `find` searches everything, `suggestions` what can be found while a user types."""
