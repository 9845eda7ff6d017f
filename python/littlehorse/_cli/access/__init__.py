"""Connects `lh` to a server: settings, contexts and logins."""
