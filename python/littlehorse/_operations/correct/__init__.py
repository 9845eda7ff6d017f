"""Replaces the value of a variable of a run (03/E-750).

`effects` says which tasks a correction has reached. `copies` and `kept_values` find the places that keep the old value.
"""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import (
    SetVariableRequest,
)
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import (
    Variable,
)


def execute(call: Call, request: SetVariableRequest) -> Variable:
    """Corrects a variable, and returns it with its new value."""
    variable: Variable = call(RPC.SetVariable, request)
    return variable
