"""Finds what a deployment would keep for longer than a retention says (03/E-5430, E-8153)."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping

from littlehorse._connection.admin.admin_pb2 import CountWfRunsRequest
from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.retention import failed_retention_of
from littlehorse._definitions.spec_extensions import BROADCAST, DETACHED
from littlehorse.model import PutWfSpecRequest, WfSpec

_ENDED = ("COMPLETED", "EXCEPTION", "ERROR")


def extended_runs(call: Call, replaced: WfSpec, new: PutWfSpecRequest) -> list[str]:
    """Returns a note if the new version keeps stored runs for longer than the version that it replaces."""
    statuses = [status for status in _ENDED if _seconds(new, status) > _seconds(replaced, status)]
    if not statuses:
        return []
    request = CountWfRunsRequest(wf_spec=new.name, all_days=True)
    found = find(call, RPC.CountWfRuns, request, PERMISSION_DENIED)
    if found is None:
        runs = "its stored runs"
    elif number := sum(count.runs.get(status, 0) for count in found.counts for status in statuses):
        runs = f"{number:,} stored run{'' if number == 1 else 's'}"
    else:
        return []
    period = "for its longer retention" if new.HasField("retention_policy") else "forever, because it has no retention"
    return [f"The new version of {new.name} also keeps {runs} {period}"]


def outliving_data(requests: Mapping[str, PutWfSpecRequest]) -> Iterator[str]:
    """Yields a note for everything that stays forever, although a workflow with a retention has received or sent it.

    A child without a retention goes with its parent, so its events and starts count too.
    """
    for name, request in requests.items():
        if not request.retention_policy.HasField("seconds_after_wf_termination"):
            continue
        events, runs, members = set[str](), set[str](), [name]
        for member in members:  # the list grows by the children that go with the case
            for node in (node for it in requests[member].thread_specs.values() for node in it.nodes.values()):
                marks = {handler.specific_failure for handler in node.failure_handlers}
                started = node.run_child_wf.wf_spec_name or node.run_child_wf.wf_spec_var.literal_value.str
                if BROADCAST in marks and node.external_event.HasField("correlation_key"):
                    events.add(node.external_event.external_event_def_id.name)
                elif started in requests and not requests[started].HasField("retention_policy"):
                    if DETACHED in marks:
                        runs.add(started)
                    elif started not in members:
                        members.append(started)
        for event in sorted(events):
            yield (
                f"The events {event} outlive the retention of {name}, because it receives them as a broadcast. "
                "Delete them with `lh correlated-events delete`."
            )
        for started in sorted(runs):
            yield f"The runs of {started} that {name} starts outlive its retention, because {started} has none."


def _seconds(spec: WfSpec | PutWfSpecRequest, status: str) -> float:
    if not spec.HasField("retention_policy"):
        return math.inf
    of_failed_runs = failed_retention_of(spec) if status == "ERROR" else None
    return max(spec.retention_policy.seconds_after_wf_termination, of_failed_runs or 0)
