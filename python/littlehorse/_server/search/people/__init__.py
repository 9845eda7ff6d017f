"""Reads what concerns the people of a tenant.

`directory.py` has their addresses, rights and absences, `audiences.py` decides who may answer a form, `survey.py` keeps
that for all open forms, and `cases.py` describes the runs that a person has started.
"""
