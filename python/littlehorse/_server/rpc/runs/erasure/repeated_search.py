"""Finds in restored data the objects of a person that had already been deleted at the erasure (10/E-9302)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from littlehorse._connection.admin.admin_pb2 import FindWfRunsByValueRequest
from littlehorse._definitions.spec_extensions import may_continue_as_new
from littlehorse._server.backup.erasures.record import ErasureRecord, object_digest
from littlehorse._server.backup.erasures.search_key import ErasureSearch
from littlehorse._server.definitions import Kind
from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse._server.rpc.runs.erasure.matching import Evidence, Subject
from littlehorse._server.rpc.runs.erasure.recording import path_of_key, path_of_run, path_of_schedule
from littlehorse._server.rpc.runs.erasure.search import next_page
from littlehorse._server.search.run_index import RunIndex, open_index
from littlehorse._server.services import Services
from littlehorse.model import COMPLETED, WfRunId, WfSpec


def found_again(services: Services, record: ErasureRecord, search: ErasureSearch) -> Iterator[ErasureRecord]:
    """Yields each page of the search of an erasure, as a record that has these objects. Raises RpcError."""
    tenant, kept = record.tenant, set(search.kept_roots)
    subject = Subject(search.variable, search.value)
    request = FindWfRunsByValueRequest(variable=search.variable, value=search.value)
    while True:
        page = next_page(services, tenant, request)
        with open_index(services, tenant) as index:
            runs = [
                path_of_run(id) for id in page.wf_runs if not _may_have_moved_on(services, tenant, index, id, subject)
            ]
        paths = [path for path in runs if path[0] not in kept]
        paths += (path_of_schedule(services, tenant, id) for id in page.schedules)
        # A run that stays may still need the events of its keys.
        paths += () if kept else map(path_of_key, page.correlated_events)
        yield replace(record, objects=list(map(object_digest, paths)), entries=[])
        if not page.bookmark:
            return
        request.bookmark = page.bookmark


def _may_have_moved_on(services: Services, tenant: str, index: RunIndex, id: WfRunId, subject: Subject) -> bool:
    """Returns whether a run may have outlived the erasure, because it has continued as new without the person.

    A run such as a membership has the person as an input, and passes that on. A run that works through many people has
    them in a list, or in another variable.
    """
    stored, key = index.find_run_record(id), services.keys.run_key(tenant, id.SerializeToString())
    message = stored and services.keys.message_in(key, stored)
    record = RunRecord.FromString(message[1] if message else b"")
    if not record.spec_uid or record.wf_run.status == COMPLETED:
        return False
    version = record.wf_run.wf_spec_id
    definition = services.definitions.get(Kind.WF_SPEC, tenant, version.name, version.major_version, version.revision)
    if not may_continue_as_new(wf_spec := WfSpec.FromString(definition.value if definition else b"")):
        return False
    inputs = {
        it.var_def.name for it in wf_spec.thread_specs[wf_spec.entrypoint_thread_name].variable_defs if it.required
    }
    evidence = Evidence(subject)
    for variable in record.variables:
        if variable.id.name in inputs and variable.value.WhichOneof("value") not in ("json_arr", "array"):
            evidence.add(variable)
    return not evidence.is_match
