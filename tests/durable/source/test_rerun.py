"""A Python workflow runs again from a step or a line."""

from __future__ import annotations

import pytest

from littlehorse._runs.story.model import Task
from littlehorse.client import InvalidRequest, Run
from tests.durable.source.conftest import Lh, Runs, line_of, wait_for_approval
from tests.support.driver import DEADLINE_SECONDS


def reserved(run: Run[str]) -> list[str]:
    """Returns the items that a run has reserved in its first thread."""
    tasks = (step.detail for step in run.story().threads[0].steps if isinstance(step.detail, Task))
    return [task.inputs[0].value.str for task in tasks if task.name == "reserve"]


@pytest.mark.parametrize("form", ["{}", "shop.py:{}", "tests/durable/source/shop.py:{}", "reserve:{}"])
def test_a_line_runs_again_with_its_arguments(runs: Runs, form: str) -> None:
    """Its latest round. The argument is computed again, although that takes a built-in step."""
    again = runs.completed.rerun(
        form.format(line_of("item.upper")), variables={"item": "pot"}, force=True
    )  # despite `release`
    assert reserved(wait_for_approval(again)) == ["CUP", "POT"]


def test_a_line_with_branches_starts_them_again(runs: Runs) -> None:
    """With the corrected variable, which the helper gets as its argument."""
    again = runs.failed.rerun(line_of("asyncio.gather"), variables={"share": 7}, force=True)
    wait_for_approval(again).send_event("approved")
    assert again.result(timeout=DEADLINE_SECONDS) == "receipt 14, gift reserved"


def test_a_step_is_named_by_its_function(runs: Runs, lh: Lh) -> None:
    """The new run says so."""
    result = lh(f"runs rerun {runs.completed.id} --from release")
    assert result.exit_code == 0, result.err
    assert " from release, with its" in (found := lh(f"runs describe {result.out.split()[1]}")).out + found.err


@pytest.mark.parametrize("step", ["1", f"other.py:{line_of('item.upper')}", "checkout"])
def test_a_line_without_a_step_is_refused(runs: Runs, step: str) -> None:
    """The message names the steps with their lines."""
    with pytest.raises(InvalidRequest, match=f"The run has: reserve:{line_of('item.upper')}, "):
        runs.completed.rerun(step)
