"""A worker keeps runs up to a limit of memory."""

import gc
import tracemalloc

import pytest

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, OperationOutcome
from littlehorse.durable import receive, workflow
from littlehorse.durable.activation.execution import activate_in_stages
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.serving import cache
from littlehorse.durable.serving.cache import RunCache
from littlehorse.worker.calling.activations import run_to_end
from tests.durable.simulated.runs import compiled

LIMIT = 2 << 20


@workflow
async def holding() -> int:
    records = [{"number": number, "tags": [f"tag {number}"]} for number in range(100)]
    await receive("go")
    return len(records)


def test_waiting_runs_take_about_as_much_memory_as_the_limit_says(monkeypatch: pytest.MonkeyPatch) -> None:
    """The heap in Python needs more memory than that of the extension, and all of it can be traced."""
    monkeypatch.setattr(cache, "MEMORY_BYTES_MAX", LIMIT)
    monkeypatch.setattr("littlehorse.worker.USE_EXTENSION", False)
    code = compiled(holding).code
    assert code is not None
    program = Program(code.bundle, code)
    runs = RunCache()
    tracemalloc.start()
    try:
        for number in range(60):
            request = ActivationRequest(outcomes=[OperationOutcome(branch=1)])
            run_to_end(activate_in_stages(state := RunState(program), request, pauses=False))
            runs.put(str(number), state)
        gc.collect()
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert LIMIT / 2 < used < 1.5 * LIMIT
    assert (runs.take("0"), runs.take("59"), runs.take("59")) == (None, state, None)
