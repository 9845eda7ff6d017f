"""Reads and writes the jitter and the deadline of a retry policy, for which the contract has no fields (04/E-1632)."""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse._connection.admin.retry_extensions_pb2 import BackoffExtension, CallExtension, NextAttempt
from littlehorse.model import ExponentialBackoffRetryPolicy, PutWfSpecRequest, TaskNode, TaskRun, WfSpec

UNSUPPORTED_POLICY = "the server has neither jitter nor a deadline for retries"


def extension_of(policy: ExponentialBackoffRetryPolicy) -> BackoffExtension:
    """Returns our fields of a policy."""
    extension = BackoffExtension.FromString(policy.SerializeToString())
    extension.DiscardUnknownFields()
    return extension


def attempt_options_of(node: TaskNode) -> bytes:
    """Returns the serialized AttemptOptions of a node (04/E-7610)."""
    return CallExtension.FromString(node.SerializeToString()).attempt_options


def is_in_backoff(task_run: TaskRun) -> bool:
    """Returns whether the next attempt of a task waits for the end of a backoff (04/E-1634)."""
    return bool(NextAttempt.FromString(task_run.SerializeToString()).next_attempt_ms)


def has_extended_policy(spec: WfSpec | PutWfSpecRequest) -> bool:
    """Returns whether a task of a workflow has jitter or a deadline."""
    return any(extension_of(task.exponential_backoff).ByteSize() for task in _tasks(spec))


def _tasks(spec: WfSpec | PutWfSpecRequest) -> Iterator[TaskNode]:
    for node in (node for thread in spec.thread_specs.values() for node in thread.nodes.values()):
        if node.HasField("task"):
            yield node.task
        yield from (action.task.task for action in node.user_task.actions)
