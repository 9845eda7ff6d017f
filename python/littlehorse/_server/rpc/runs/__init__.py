"""Implements the RPCs that search and count runs, their parts and schedules."""
