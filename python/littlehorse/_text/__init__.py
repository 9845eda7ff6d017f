"""Reads text that people write, such as ids of runs and properties files, names classes, and writes CSV and JSON."""
