"""Finds what a workflow declares for the values that clients send to its runs: variables and schemas."""
