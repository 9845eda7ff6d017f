"""Registers the types of other libraries. A module is imported when a value or stored data needs its library.

The name of each form begins with its package, which `forms.LIBRARIES` lists.
"""
