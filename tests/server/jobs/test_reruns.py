"""What a repair concludes from the new run with which it has run another one again."""

import pytest

from littlehorse._server.jobs.failures import FailurePoint
from littlehorse._server.jobs.reruns import result_of_rerun
from littlehorse.model import RUNNING, STARTING, LHStatus, NodeRun, WfRun


@pytest.mark.parametrize(
    ("status", "node", "result"),
    [(STARTING, "1-reserve-TASK", None), (RUNNING, "2-charge-TASK", None), (RUNNING, "3-ship-TASK", "good")],
)
def test_a_trial_is_good_once_it_has_passed_its_step(status: LHStatus, node: str, result: str | None) -> None:
    """A run that waits for a limit is still at the step before."""
    before = FailurePoint("old", 0, "2-charge-TASK", "TASK_FAILURE")
    found = result_of_rerun(before, "charge", "new", (WfRun(status=status), [NodeRun(node_name=node)]))
    assert (found and found[0]) == result
