"""Builds the documentation site from the Markdown of the repository: `make docs`.

| File | Contents |
|---|---|
| `__main__.py` | writes the pages, runs Zensical on them, and checks the result |
| `pages.py` | collects the pages and the files that they link to |
| `navigation.py` | reads the navigation from docs/README.md |
| `dialect.py` | converts GitHub's Markdown to that of Python-Markdown |
| `reference/` | generates the reference of the SDK, `lh` and the HTTP API, which is committed in docs/reference |
| `site_check.py` | finds broken links and external resources in the built site |
"""
