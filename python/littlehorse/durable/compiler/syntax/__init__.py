"""Provides what all passes need to read and rewrite syntax trees.

| File | Job |
|---|---|
| `trees.py` | walks, copies and rewrites trees |
| `templates.py` | builds trees from text with holes |
| `names.py` | finds the names that a function binds, and the nodes of its own scope |
| `scopes.py` | rewrites a tree, and knows the scopes around each node |
| `resolution.py` | says which object a global name stands for |
"""
