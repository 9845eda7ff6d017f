"""Implements the commands of `lh`, in one module for each or for a few related ones; see `cli.grammar`."""
