"""A package in place of a module, which imports none of its parts."""
