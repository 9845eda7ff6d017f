"""The messages that a worker joins from bytes equal those that protobuf builds."""

import itertools
from unittest import mock

import pytest

from littlehorse._connection.admin.worker_views_pb2 import DeliveredTask, EncodedReport
from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, EarlyActivation
from littlehorse.durable import task, workflow
from littlehorse.durable.serving.early import encode_early_activation
from littlehorse.model import ExponentialBackoffRetryPolicy, Node, ReportTaskRun, VariableValue
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.reports import encode_report
from tests.durable.activation.test_stages import first_activations, results_in_turns

SIZES = (0, 1, 127, 128, 4_095, 4_096, 16_384)
"""Lengths at which a varint gets another byte, or is no longer in the table."""
DEFAULT_BACKOFF = ExponentialBackoffRetryPolicy(base_interval_ms=1_000, max_delay_ms=600_000, multiplier=2)


@pytest.mark.parametrize("is_activation", [False, True])
def test_a_report(is_activation: bool) -> None:
    for size, early_size, number, has_log in itertools.product(SIZES, SIZES, (0, 1, 200), (False, True)):
        expected = ReportTaskRun(
            task_run_id={"task_guid": "g" * size}, time={"seconds": 9}, status="TASK_SUCCESS", attempt_number=number
        )
        id = expected.task_run_id.SerializeToString()
        attempt = RunningAttempt(DeliveredTask(task_run_id=id, attempt_number=number))
        attempt.activation = mock.Mock(output=b"a" * early_size)
        if is_activation:
            expected.output.bytes = b"a" * early_size
        else:
            expected.output.CopyFrom(VariableValue(str="o" * size or None))
            expected.MergeFromString(EncodedReport(early_activation=b"a" * early_size).SerializeToString())
            attempt.output = expected.output.SerializeToString()
        if has_log:
            attempt.report = ReportTaskRun(log_output={"str": "paid"})
            expected.log_output.str = "paid"
        report = ReportTaskRun.FromString(encode_report(attempt, expected.time.SerializeToString()))
        assert report.SerializeToString() == expected.SerializeToString()


def test_an_early_activation() -> None:
    for request_size, result_size in itertools.product(SIZES, SIZES):
        request = ActivationRequest(run_id="r" * request_size)
        result = b"r" * result_size
        encoded = encode_early_activation("café", request.SerializeToString(), result)
        expected = EarlyActivation(task_def_name="café", request=request, result=result)
        assert EarlyActivation.FromString(encoded) == expected


@task
async def store(text: str, owner: str | None) -> None:
    """Is never executed."""


@workflow
async def storing(number: int) -> None:
    await store.with_options(timeout=number)("t" * 12**number, None)


@pytest.mark.anyio
async def test_the_node_of_a_task() -> None:
    for number, result in enumerate(results_in_turns(first_activations(storing)), 1):
        variables = [{"literal_value": {"str": "t" * 12**number}}, {"literal_value": {}}]
        expected = Node(task={"timeout_seconds": number, "retries": -1, "variables": variables})
        expected.task.exponential_backoff.MergeFrom(DEFAULT_BACKOFF)
        assert Node.FromString(result.steps[0].arguments) == expected
