"""Finds the inputs with which a run was started, for its page and for the form that starts another one like it."""

from __future__ import annotations

from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.story.inputs import RunInputs, fetch_inputs
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import WfRun, WfRunId

__all__ = ["RunInputs", "inputs_of_run"]


def inputs_of_run(client: ServerClient, id: WfRunId) -> RunInputs:
    """Returns the original inputs of a run."""
    run: WfRun = client.call(RPC.GetWfRun, id)
    return fetch_inputs(client.call, id, client.wf_spec(run.wf_spec_id))
