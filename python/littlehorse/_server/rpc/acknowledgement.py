"""Implements AcknowledgeCause: operators mark a cause of failures as known, for all users of the dashboard."""

from __future__ import annotations

import hashlib
import json
from dataclasses import asdict

from littlehorse._connection.admin.admin_pb2 import AcknowledgeCauseRequest, AcknowledgeCauseResponse
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange
from littlehorse._server.errors import invalid
from littlehorse._server.search.acknowledgements import variants_of
from littlehorse._server.search.failure_counts import Cause
from littlehorse._server.services import Services

# Older acknowledgements are deleted with the next change. Pages show failures of a week.
AGE_MAX_MS = 30 * 24 * 60 * 60 * 1000
_TEXT_LENGTH_MAX = 1000


def acknowledge(services: Services, call: Call, request: AcknowledgeCauseRequest) -> AcknowledgeCauseResponse:
    """Stores or withdraws the acknowledgement of a cause."""
    cause = Cause(request.wf_spec, request.status, request.step, request.failure_name, request.cause)
    if not cause.wf_spec or any(len(str(text)) > _TEXT_LENGTH_MAX for text in asdict(cause).values()):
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

    return services.definitions.change_unread(evaluate)


def _name(cause: Cause) -> str:
    return hashlib.blake2b(json.dumps(asdict(cause)).encode(), digest_size=12).hexdigest()
