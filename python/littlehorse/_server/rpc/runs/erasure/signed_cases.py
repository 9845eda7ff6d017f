"""Finds the trees that an erasure must leave alone, because people have signed in them (07/E-8160)."""

from __future__ import annotations

from collections.abc import Iterable

from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse._server.search.run_index import RunIndex, open_index
from littlehorse._server.search.signatures import records
from littlehorse._server.services import Services
from littlehorse.model import WfRunId
from littlehorse.shard.scan import TimeRange


def signed_roots(services: Services, tenant: str, ids: Iterable[WfRunId]) -> list[str]:
    """Returns the roots of these runs whose trees have a signature. A stored signature is within its retention."""
    by_root: dict[str, list[WfRunId]] = {}
    for id in ids:
        by_root.setdefault(records.root_name(id), []).append(id)
    with open_index(services, tenant) as index:
        return [
            root
            for root, runs in sorted(by_root.items())
            if any(True for _ in index.entries(records.index_prefixes(index, runs[0]), TimeRange()))
            or any(_has_unindexed_signature(services, tenant, index, id) for id in runs)
        ]


def _has_unindexed_signature(services: Services, tenant: str, index: RunIndex, id: WfRunId) -> bool:
    """Returns whether a run has a signature from before machine version 22 (06/E-6523)."""
    stored = index.find_run_record(id)
    message = stored and services.keys.message_in(services.keys.run_key(tenant, id.SerializeToString()), stored)
    run = RunRecord.FromString(message[1] if message else b"")
    has_answer = any(node.signing.HasField("signature") for node in run.nodes)
    return has_answer or bool(run.history.signed_values.deleted_signatures.latest)
