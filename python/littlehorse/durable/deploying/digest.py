"""Computes the digest by which the server recognises a repeated deployment (02/E-5404)."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator
from typing import TYPE_CHECKING

from google.protobuf.message import Message

from littlehorse.durable.deploying.check.exceptions import raised_by
from littlehorse.durable.deploying.job_workflow import stored_options

if TYPE_CHECKING:
    from littlehorse.durable.deploying.deployment import Deployment


def digest_of(deployment: Deployment) -> bytes:
    """Returns a digest of what the program declares. It depends neither on the server nor on the code key."""
    return hashlib.sha256(json.dumps(list(_declarations(deployment)), default=_as_json).encode()).digest()


def _declarations(deployment: Deployment) -> Iterator[object]:
    for name, task in sorted(deployment.tasks.items()):
        if not task.is_external:
            yield name, task.task_def_schemas(), stored_options(task.job_options, with_defaults=True)
            yield raised_by(task) if task.application else None
    for workflow in deployment.registrations:
        options = workflow.definition.options
        yield workflow.compiled.request, list(workflow.compiled.definitions)
        yield options.retention_seconds, options.failed_retention_seconds, options.inherits_retention
    for definition in deployment.definitions:
        for schedule in definition.options.schedules:
            yield definition.name, schedule.to_message(), repr(schedule.inputs)
    yield from deployment.limits.by_name.values()
    yield from deployment.source.requests


def _as_json(message: Message) -> str:
    return message.SerializeToString(deterministic=True).hex()
