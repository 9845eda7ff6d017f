"""Parses and formats typed text: numbers, times, durations, JSON and, in `variables`, a value of any type."""
