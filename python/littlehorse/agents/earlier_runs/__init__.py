"""Keeps the changes of dependencies for runs that began before 0.6.0, and for versions that 0.4.0 has deployed.

Such a run finishes under the rules with which it began, so its next steps also write the earlier records. Only
`agents/state_changes.py` imports this folder, when it meets such a run. Never change what it reads or writes.

| Module | Job |
|---|---|
| `state_changes`, `inner_contexts` | record and restore the changes of a step, and of an inner agent's context |
| `built_deps` | finds the fields of dependencies that a function has built |
| `library_data`, `database_rows` | the state in the objects of other libraries, and in the rows of an ORM |
| `memory_state` | the state in iterators, and in what looks like a resource but ends with the process |
| `client_settings` | the headers, cookies and credentials of a run's own HTTP clients |
"""
