"""Implements CountNodeRun (07/C-1, C-2)."""

from __future__ import annotations

from littlehorse._server.data_services import Call
from littlehorse._server.errors import invalid
from littlehorse._server.search.run_counts import DailyCounts, counts_of
from littlehorse._server.services import Services
from littlehorse.model import Count, CountNodeRunRequest


def count(services: Services, call: Call, request: CountNodeRunRequest) -> Count:
    """Returns the number of NodeRuns in the tenant or of a WfSpec, its major version or one revision.

    INVALID_ARGUMENT for a revision without major version.
    """
    if not request.HasField("wf_spec_filter"):
        return Count(value=sum(found.counts.node_runs for found in counts_of(services, call.tenant)))
    filter_ = request.wf_spec_filter
    has_major, has_revision = filter_.HasField("wf_spec_major_version"), filter_.HasField("wf_spec_revision")
    if has_revision and not has_major:
        raise invalid("A revision can only be counted together with its major version.")

    def matches(found: DailyCounts) -> bool:
        is_major = not has_major or found.major_version == filter_.wf_spec_major_version
        return is_major and (not has_revision or found.revision == filter_.wf_spec_revision)

    all_versions = counts_of(services, call.tenant, filter_.wf_spec_name)
    return Count(value=sum(found.counts.node_runs for found in all_versions if matches(found)))
