"""Reads the schedules of a tenant from the stores."""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse._connection.admin.admin_pb2 import Schedule
from littlehorse._server.data_services import DataServices
from littlehorse._server.search.run_index import Index, decode
from littlehorse._server.search.store_views import open_stores
from littlehorse.model import ScheduledWfRunId


def stored_schedules(services: DataServices, tenant: str, wf_spec: str, *, is_exact: bool) -> Iterator[Schedule]:
    """Yields the schedules of a WfSpec, masked; all if `wf_spec` is empty."""
    keys = services.keys
    prefix = keys.index_prefix(tenant, Index.SCHEDULED_WF_RUN, [wf_spec] if wf_spec else [])
    with open_stores(services, is_exact=is_exact) as views:
        for view in views.values():
            # Names are text without the byte 0xFF, and the time that follows has eight bytes.
            for _, value in view.scan(prefix, prefix + b"\xff" * 9):
                id = ScheduledWfRunId.FromString(decode(value).id)
                record = view.get(keys.schedule_key(tenant, id.id))
                if record is not None and (row := keys.schedule_row(record)) is not None:
                    yield Schedule.FromString(row)
