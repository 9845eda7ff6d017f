"""Reads text that people write, such as ids of runs and properties files, and names classes."""
