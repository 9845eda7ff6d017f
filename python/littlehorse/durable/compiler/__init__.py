"""Freezes a workflow function with the code that it reaches, and builds its WfSpec (decision 056).

`pipeline.py` has the passes in their order: begin there. Each part imports only from those below it.

| Part | Job |
|---|---|
| `placement.py` | compiles a workflow for its workers, or for the server alone |
| `worker_supplied_settings.py` | applies the passes again with the settings left to the worker |
| `bundling.py` | writes the frozen code as a bundle |
| `shortcuts/` | adds the edges by which the server continues without a worker |
| `masking/` | finds which values derive from which, so that masks follow them |
| `spec/` | finds the calls and awaits that become nodes, and builds the WfSpec with its interfaces and its source |
| `lowering/` | rewrites coroutines and generators into blocks |
| `frozen_workflow.py` | freezes a workflow function, and describes its interface |
| `freezing/` | collects what the workflow reaches, and decides what stays the worker's own |
| `syntax/` | builds syntax trees, and rewrites them scope by scope |
| `failures.py` | turns a bug of the compiler into a safe answer or a refusal |

What the compiler writes is declared in `format/`. Other output for an unchanged workflow makes its next deployment a
new version, so `tests/released/compiled` shows each such change.
"""

from littlehorse.durable.compiled import CompiledWorkflow
from littlehorse.durable.compiler.placement import compile_workflow
from littlehorse.durable.refusal import CompileError

__all__ = ["CompileError", "CompiledWorkflow", "compile_workflow"]
