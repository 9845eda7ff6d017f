"""Keeps the released path of `littlehorse._text.csv_table`.

A row in `_compat/moved_modules.py` cannot do that, because this package exports a function with the module's name.
"""

from littlehorse._text.csv_table import Cell, csv_table

__all__ = ["Cell", "csv_table"]
