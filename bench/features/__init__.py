"""Times the same jobs through each interface that offers them, at two sizes: `make bench-features`.

| File | Job |
|---|---|
| `programs.py` | the workflows of the jobs |
| `projects.py` | the jobs on a project with many workflows or tests |
| `django_views.py` | a process that starts runs through Django's outbox |
| `site.py` | a server with its worker, and the interfaces to it |
| `jobs.py` | each job, with one function for each interface |
| `run.py` | measures them, and prints the table |
"""
