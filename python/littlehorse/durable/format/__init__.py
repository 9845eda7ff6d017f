"""Declares everything that open runs depend on. `README.md` follows one workflow through all of it.

Runs last for months, and workers of several releases serve them together. So nothing that is declared here may be
renamed, removed or given another meaning; a release may only add what older workers can ignore, or else must raise a
version. `tests/released` has open runs and bundles of earlier releases, which fail if that rule is broken.

| File | Declares |
|---|---|
| `bundle.py` | the frozen code of a version, and its digests |
| `own_code.py` | what a worker also knows about the version that it has compiled itself |
| `units.py`, `trees.py` | the definitions and constants of a bundle, and their syntax trees |
| `line_tables.py`, `breakpoints.py` | the lines that compiled trees show to tracebacks and debuggers |
| `functions.py` | the functions of a bundle, and the sites at which they wait |
| `corrections.py` | the fixes that a worker applies to stored trees when it loads them |
| `handlers.py` | what the `try` and `with` statements of a lowered function catch |
| `record_uses.py` | whether the code lets records keep the fields that their classes lack |
| `nodes.py` | the kinds of operations, and their nodes in the WfSpec |
| `shortcuts.py` | the points to which the server can take a run by itself |
| `flows.py` | which values derive from which, for masks |
| `outlines.py` | the annotations of a workflow's helpers, for migrations |
| `rows.py` | the state of a run |
| `notes.py` | what activations record beside that state |
| `host.py` | what frozen code calls in its worker |

The types are `TypedDict`s of JSON data, so they cost nothing at run time. What the compiler writes as a tuple is a list
in a bundle that was read from the server. This package imports nothing else of `littlehorse.durable`.
"""
