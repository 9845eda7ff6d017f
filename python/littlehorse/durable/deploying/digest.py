"""Computes the digests by which the server recognises code that it has had before (02/E-5404).

Each definition has its own, so that they are the same whether a program deploys its whole file or lists some functions.
They depend neither on the server, nor on the code key, nor on the constants that a process computes.
"""

from __future__ import annotations

import functools
import hashlib
import json
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING

from google.protobuf.message import Message

from littlehorse._values.notes.program_source import read_source
from littlehorse.durable.compiled import CompiledWorkflow
from littlehorse.durable.compiler.freezing.settings.provenance import digest_of
from littlehorse.durable.definitions import AnyDefinition
from littlehorse.durable.deploying.job_workflow import stored_options
from littlehorse.durable.deploying.limits import Subject

if TYPE_CHECKING:
    from littlehorse.durable.deploying.deployment import Deployment


def digests_of(deployment: Deployment) -> dict[Subject, bytes]:
    """Returns a digest for each task, workflow and application, and for each limit in a variable."""
    source_of = functools.cache(_source_digest)
    digests: dict[Subject, bytes] = {}
    for name, task in deployment.tasks.items():
        if not task.is_external:
            declared = task.task_def_schemas(), stored_options(task.job_options, with_defaults=True)
            digests["task", name] = _digest(source_of(task.__module__), *_timing(task), *declared)
    for workflow in deployment.registrations:
        definition, options = workflow.definition, workflow.definition.options
        retention = options.retention_seconds, options.failed_retention_seconds, options.inherits_retention
        parts = source_of(definition.__module__), *_timing(definition), *_code(workflow.compiled), retention
        digests["workflow", workflow.name] = _digest(*parts)
    for request in deployment.source.requests:
        digests["workflow", request.name] = _digest(source_of(deployment.source.module), request)
    for name, limit in deployment.limits.by_name.items():
        if limit.is_variable:
            digests["limit", name] = _digest(source_of(deployment.source.module), limit)
    whole = _digest(sorted((*subject, digest.hex()) for subject, digest in digests.items()))
    return digests | {("application", name): whole for name in deployment.applications}


def _source_digest(module: str) -> str:
    """Returns the digest of a module's file, so that any edit beside a reverted function makes a new release."""
    lines = read_source(getattr(sys.modules.get(module), "__file__", None) or "").splitlines()
    return hashlib.sha256(b"\n".join(lines)).hexdigest()


def _timing(definition: AnyDefinition) -> Iterator[object]:
    for schedule in definition.options.schedules:
        declared = schedule.to_message()
        if not schedule.time_zone:  # the default depends on the entrance, which must not make old code look new
            declared.time_zone = ""
        yield declared, digest_of(schedule.inputs)
    yield from (limit.to_message() for limit in definition.options.limits)


def _code(compiled: CompiledWorkflow) -> Iterator[object]:
    if compiled.code is None or compiled.code.provenance is None:  # an agent
        yield compiled.request, compiled.definitions
    else:
        yield compiled.code.bundle.code_digest, sorted(compiled.code.provenance["sources"].items())


def _digest(*parts: object) -> bytes:
    return hashlib.sha256(json.dumps(parts, default=_as_json).encode()).digest()


def _as_json(message: Message) -> str:
    return message.SerializeToString(deterministic=True).hex()
