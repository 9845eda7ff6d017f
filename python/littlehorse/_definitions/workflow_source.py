"""Stores and reads the program from which a WfSpec was compiled (02/V-9)."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING

from littlehorse._connection.admin.admin_pb2 import GetWfSpecSourceRequest, PutWfSpecSourceRequest, WfSpecSource
from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.reads import NOT_FOUND, UNIMPLEMENTED, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse.model.object_id_pb2 import WfSpecId

if TYPE_CHECKING:
    from littlehorse.config import LHConfig


def shown_path(file: str) -> str:
    """Returns the path of a file from the working directory; the whole one for a file outside."""
    with contextlib.suppress(ValueError):
        return Path(file).relative_to(Path.cwd()).as_posix()
    return Path(file).as_posix()


def put_source(config: LHConfig, wf_spec_id: WfSpecId, source: WfSpecSource, timeout: float | None = None) -> None:
    """Stores or replaces the source of a version. Raises grpc.RpcError."""
    request = PutWfSpecSourceRequest(wf_spec_id=wf_spec_id, source=source)
    rpc_on(config.channel(), RPC.PutWfSpecSource)(request, timeout=timeout)


def get_source(config: LHConfig, wf_spec_id: WfSpecId, timeout: float | None = None) -> WfSpecSource | None:
    """Returns the source of a version; None if it has none, or if the server stores none. Raises grpc.RpcError."""
    request = GetWfSpecSourceRequest(wf_spec_id=wf_spec_id)
    with ignoring(NOT_FOUND, UNIMPLEMENTED):
        source: WfSpecSource = rpc_on(config.channel(), RPC.GetWfSpecSource)(request, timeout=timeout)
        return source
    return None
