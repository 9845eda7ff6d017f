"""Tells the cluster why this server stops, so that `lh cluster status` can name the cause (03/E-1842)."""

from __future__ import annotations

import queue
import random
import threading
import time
from pathlib import Path

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest, DrainServerRequest
from littlehorse._connection.rpc_table import RPC
from littlehorse._process.loggers import logger_of
from littlehorse._server import engine
from littlehorse._server.cluster.transfer.copy_client import CopySource
from littlehorse._server.errors import StartError
from littlehorse._server.storage.damage import stored_members

logger = logger_of(__name__)

REPORT_SECONDS = 4.0
"""How long a report may delay the end of the process. The others may first have to elect a leader of the metadata."""
ASKED_MAX = 3
"""Members that get the report at the same time: several, because any of them may be failing as well."""


def report_failure(data_dir: Path, failure: str) -> None:
    """Sends a sentence without its full stop to other members, if there are any. Errors are only logged."""
    try:
        members = stored_members(data_dir)
        identity = engine.stored_member(str(data_dir)) if members else None
    except OSError as error:
        logger.warning("the cluster is not told why this server stops: %s", error)
        return
    if identity is None:
        return
    cluster, server = identity
    request, errors = DrainServerRequest(server=server, failure=failure), queue.SimpleQueue[str | None]()

    def send(address: str) -> None:
        try:
            with CopySource(address, is_awaited=False, timeout=REPORT_SECONDS) as member:
                if member.call(RPC.ClusterStatus, ClusterStatusRequest()).cluster != cluster.hex():
                    raise StartError(f"{address} belongs to another cluster")
                member.call(RPC.DrainServer, request)
            errors.put(None)
        except (StartError, OSError, ValueError) as error:  # OSError and ValueError: from invalid LHC_ settings
            errors.put(str(error))

    asked, deadline = random.sample(members, min(len(members), ASKED_MAX)), time.monotonic() + REPORT_SECONDS
    for addresses in asked:
        threading.Thread(target=send, args=(addresses.partition(",")[0],), name="failure-report", daemon=True).start()
    reason: str | None
    for _ in asked:
        try:
            if (reason := errors.get(timeout=max(0, deadline - time.monotonic()))) is None:
                return
        except queue.Empty:
            reason = "no other server has confirmed it in time"
    logger.warning("the cluster has not stored why this server stops: %s", reason)
