"""Runs a graph of LangGraph as a workflow. See docs/write/agents.md.

`durable_graph` has the public class, and `interrupts` opens the forms. `checkpointer` stores the finished nodes, in the
encoding of `stored_values`, and with `transcripts`. `recorded_calls` records the models and tools within a node.
`tool_paths` gives each call its own interrupts, `plain_middleware` runs nodes in threads, and `carried_state` continues
a conversation.

Only programs with such agents import this package, since it needs the extra `langgraph`.
"""

from importlib.util import find_spec

if find_spec("langgraph") is None:
    raise ModuleNotFoundError(
        "littlehorse.langgraph needs the package langgraph: pip install langgraph", name="langgraph"
    )

from littlehorse.agents import StepOptions, worker_context
from littlehorse.langgraph.durable_graph import DurableGraph

__all__ = ["DurableGraph", "StepOptions", "worker_context"]
