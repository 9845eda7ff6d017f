"""Examines a compiled workflow at its deployment, with the definitions that the server has."""
