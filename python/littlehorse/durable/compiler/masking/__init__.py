"""Finds which values derive from which, so that masks follow them."""
