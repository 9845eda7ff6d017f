"""Describes workflows, runs and user tasks as JSON, for assistants, the HTTP API, the dashboard's forms and `lh`.

| File | Job |
|---|---|
| `schemas.py` | types of the contract as JSON Schema, and their values as JSON |
| `readers.py` | checks JSON against a schema that the server does not know |
| `plain_schemas.py` | simplifies schemas for assistants |
| `expected.py` | the meaning of JSON for a Python workflow or task, in every interface |
| `time_notes.py` | keeps the offset of a time, or its lack of a zone, when it becomes a TIMESTAMP |
| `workflow.py` | the inputs of one version of a workflow |
| `answers.py` | the form of a user task |
| `catalog.py` | finds workflows on the server |
| `descriptions.py` | runs and user tasks as JSON |
| `files.py` | the places of files in a schema, and the limit for inline ones |
| `file_names.py` | the kind of a file, and a name that is safe to save |
| `signature_export.py` | signatures as JSON and as CSV, for auditors |
| `later_calls/` | compares the calls of a case with its signatures, for that export |
"""
