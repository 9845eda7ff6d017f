"""Provides what all passes need to build and rewrite syntax trees, besides `analysis/trees.py` and `names.py`.

| File | Job |
|---|---|
| `templates.py` | builds trees from text with holes |
| `scopes.py` | rewrites a tree, and knows the scopes around each node |
| `resolution.py` | says which object a global name stands for |
| `substitutes.py` | says which objects frozen code gets in place of those that its source names |
"""
