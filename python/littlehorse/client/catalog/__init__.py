"""Describes workflows, runs and user tasks as JSON, for assistants (`mcp_server`) and the HTTP API (`http_api`).

| File | Job |
|---|---|
| `schemas.py` | types of the contract as JSON Schema, and their values as JSON |
| `workflow.py` | the inputs of one version of a workflow |
| `catalog.py` | finds workflows on the server |
| `descriptions.py` | runs and user tasks as JSON |
"""
