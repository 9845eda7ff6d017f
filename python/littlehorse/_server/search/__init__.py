"""Searches the stores of all run shards and adds up their counts."""
