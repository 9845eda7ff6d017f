"""An app with tasks of every kind."""
