"""Builds the WfSpec of a workflow, with its interfaces and its source.

The WfSpec does not decide what happens next; activations do. It has a node for each call that may start an operation,
so that the server can execute and show it, and a variable for each local of the workflow function.

| File | Job |
|---|---|
| `call_sites.py` | finds the calls and awaits that become nodes |
| `graph.py` | builds the nodes |
| `flow.py` | finds which of them can follow which, for the diagram |
| `interfaces.py` | defines the events and forms, and collects the schemas |
| `signatures.py` | refuses parameters and results that cannot be passed |
| `variables.py`, `guessed_types.py` | declare the variables, with the types that the source shows |
| `shown_names.py` | reads and checks the names in the `shows=` of signed forms |
| `searchable_fields.py` | declares the indexes of searchable fields of records |
| `annotations.py` | evaluates the annotations in the source |
| `masked_defaults.py` | hides the defaults of masked parameters |
| `source_map.py` | says which line each node stands for |
| `mistakes.py`, `undeployed.py` | find code that is certain to fail, such as a forgotten `await` |
| `deferred_work.py`, `branch_summaries.py` | find the branches whose steps the return of the workflow would cancel |
| `differences.py` | finds code whose result would silently differ from that of plain Python |
| `invalid_calls.py` | finds the invalid calls of this package's functions |
| `untyped_events.py` | lets a `receive` without an annotation return the content of its event |
"""
