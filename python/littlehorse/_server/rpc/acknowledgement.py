"""Implements AcknowledgeCause: operators mark a cause of failures as known, for all users of the dashboard.

The runs that have failed for this cause so far no longer wait for a rescue, so their retention applies.
"""

from __future__ import annotations

import hashlib
import json
from collections import defaultdict
from dataclasses import asdict

from littlehorse._connection.admin.admin_pb2 import AcknowledgeCauseRequest, AcknowledgeCauseResponse
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange
from littlehorse._server.errors import invalid
from littlehorse._server.internal.command_pb2 import AcknowledgeFailure, Command
from littlehorse._server.rpc.runs.passes import propose_all
from littlehorse._server.search.acknowledgements import variants_of
from littlehorse._server.search.failure_counts import Cause, runs_with_cause
from littlehorse._server.search.run_index import open_index
from littlehorse._server.services import Services
from littlehorse.model import ERROR, RUNNING

# Older acknowledgements are deleted with the next change. Pages show failures of a week.
AGE_MAX_MS = 30 * 24 * 60 * 60 * 1000
_TEXT_LENGTH_MAX = 1000


def acknowledge(services: Services, call: Call, request: AcknowledgeCauseRequest) -> AcknowledgeCauseResponse:
    """Stores or withdraws the acknowledgement of a cause."""
    cause = Cause(request.wf_spec, request.status, request.step, request.failure_name, request.cause)
    has_subject = cause.step if cause.status == RUNNING else cause.wf_spec  # a task that keeps failing, or failed runs
    if not has_subject or any(len(str(text)) > _TEXT_LENGTH_MAX for text in asdict(cause).values()):
        raise invalid("A cause needs a wf_spec, and texts of at most 1,000 characters.")

    def evaluate() -> MetadataChange[AcknowledgeCauseResponse]:
        change = MetadataChange(AcknowledgeCauseResponse())
        now = services.clock_ms()
        for stored in services.definitions.all(Kind.ACKNOWLEDGEMENT, call.tenant):
            if json.loads(stored.value)["at_ms"] < now - AGE_MAX_MS:
                change.delete(stored)
        if request.withdraw:
            for variant in variants_of(cause):
                if (present := services.definitions.get(Kind.ACKNOWLEDGEMENT, call.tenant, _name(variant))) is not None:
                    change.delete(present)
        else:
            name = _name(cause)
            present = services.definitions.get(Kind.ACKNOWLEDGEMENT, call.tenant, name)
            value = asdict(cause) | {"at_ms": now, "principal": call.principal}
            key = services.definitions.key(Kind.ACKNOWLEDGEMENT, call.tenant, name)
            change.put(key, json.dumps(value).encode(), present)
        return change

    if cause.status == ERROR:
        _mark_runs(services, call, cause, request.withdraw)
    return services.definitions.change_unread(evaluate)


def _mark_runs(services: Services, call: Call, cause: Cause, withdraws: bool) -> None:
    """Lets the retention delete the runs that have this cause now, or spare them again (03/E-7531)."""
    by_shard = defaultdict[int, list[bytes]](list)
    with open_index(services, call.tenant) as index:
        for shard, id in runs_with_cause(services, index, cause):
            mark = AcknowledgeFailure(wf_run_id=id, withdraws=withdraws)
            by_shard[shard].append(Command(tenant=call.tenant, acknowledge_failure=mark).SerializeToString())
    propose_all(services, by_shard)


def _name(cause: Cause) -> str:
    return hashlib.blake2b(json.dumps(asdict(cause)).encode(), digest_size=12).hexdigest()
