"""Finds the workflows of other programs that depend on a deployment, with or without open runs (02/E-4208)."""

from __future__ import annotations

from collections.abc import Container, Iterator
from typing import TYPE_CHECKING

from littlehorse._connection.admin.definition_owners_pb2 import WorkflowCalls
from littlehorse._connection.admin.owners import Owners, latest_calls
from littlehorse._connection.reads import Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_schemas import external_children, schemas_of, task_of_jobs
from littlehorse.durable.deploying.check import boundaries
from littlehorse.durable.deploying.check.shared_events import new_receivers
from littlehorse.model import WfSpec

if TYPE_CHECKING:
    from littlehorse.durable.deploying.deployment import Deployment


def latest_callers(call: Call, deployment: Deployment, owners: Owners, pruned: Container[str]) -> Iterator[WfSpec]:
    """Yields the latest versions outside a deployment that call its functions, or exchange events with it.

    If neither side has an application, a caller may just be an abandoned workflow of the same program. It is then
    yielded only if it declares the called function as external.
    """
    requests = deployment.requests
    tasks = {name for name, task in deployment.tasks.items() if not task.is_external}
    workflows = set(requests)
    for application in deployment.applications:
        tasks.update(owners.names("task", application))
        workflows.update(owners.names("workflow", application))
    events = {receiver.event for receiver in new_receivers(deployment)}
    for request in requests.values():
        events |= boundaries.sent_events(request) | boundaries.received_events(schemas_of(request))
    callers = latest_calls(call)
    if deployment.applications:  # an exception may pass through several workflows before one catches it
        workflows = _with_callers(workflows, tasks, callers)
    for caller in callers:
        name = caller.id.name
        called = tasks.intersection(caller.tasks)
        started = workflows.intersection(caller.children)
        if name in requests or name in pruned or not (called or started or events.intersection(caller.events)):
            continue
        spec = find(call, RPC.GetWfSpec, caller.id)
        if spec is None or task_of_jobs(spec):
            continue
        expected = schemas_of(spec).get("tasks", {})
        declares = any("external" in expected.get(task, ()) for task in called) or started & external_children(spec)
        if declares or deployment.applications or owners.of("workflow", name):
            yield spec


def _with_callers(workflows: set[str], tasks: set[str], callers: list[WorkflowCalls]) -> set[str]:
    """Returns the `workflows`, and every workflow that calls one of them or one of the `tasks`, at any depth."""
    found = workflows | {caller.id.name for caller in callers if tasks.intersection(caller.tasks)}
    while parents := {caller.id.name for caller in callers if found.intersection(caller.children)} - found:
        found |= parents
    return found
