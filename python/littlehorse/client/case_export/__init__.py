"""Exports a case as one ZIP archive, for the client, `lh`, the HTTP API and the dashboard (07/E-8180).

A case is a run without a parent, with all runs below it. Everything is read with the caller's own rights through the
RPCs that pages use, so the archive can have nothing that the caller could not see elsewhere.

| File | Job |
|---|---|
| `reading.py` | fetches the runs of a case, and the history that a legal hold has kept |
| `history.py` | describes a run as JSON data |
| `documents.py` | takes the files out of values |
| `page.py`, `page.css` | write the page for auditors |
| `archive.py` | puts all of that into the archive; open it first |
"""
