"""The start page names the main incident in a true sentence, and counts the failure of a child run once."""

from __future__ import annotations

import functools
import random
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import CountWfRunsRequest, CountWfRunsResponse, FailureCount
from littlehorse._text.run_ids import run_id_of
from littlehorse._web.dashboard.incidents import EFFECT_MS, VersionShare, incidents_of, version_share
from littlehorse._web.dashboard.views import overview
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, DeleteWfRunRequest, LHStatus
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, eventually
from tests.web.dashboard.conftest import Browser

DEPLOYED = {(0, 0): 0, (0, 1): 10 * EFFECT_MS, (0, 2): 11 * EFFECT_MS}
NEW = DEPLOYED[0, 1]
# Revision, end, and the cause of the failure, if any.
Run = tuple[int, int, str]


def share_of(runs: list[Run], first_day_ms: int = 0) -> VersionShare | None:
    """Counts runs as the server does, and returns the share of the cause `main`."""
    counted = CountWfRunsResponse()
    for revision, _, cause in runs:
        counted.counts.add(wf_spec="w", revision=revision, runs={"ERROR" if cause else "COMPLETED": 1})
    for name in sorted({cause for *_, cause in runs if cause}):
        ends = [end for _, end, cause in runs if cause == name]
        counted.failures.add(
            wf_spec="w", status=ERROR, step=name, runs=len(ends), first_ms=min(ends), last_ms=max(ends)
        )
    main = next(cause for cause in counted.failures if cause.step == "main")
    return version_share(main, counted, first_day_ms, DEPLOYED.__getitem__)


def test_a_version_is_named_only_if_the_failures_are_its_own() -> None:
    """Not if older runs fail as well, the failures began much later, or there is nothing to compare it with.

    See 08/E-1431.
    """
    before: list[Run] = [(0, 5, ""), (0, 6, "earlier")]
    new: list[Run] = [(1, NEW + 1, "main"), (1, NEW + 2, "main"), (1, NEW + 3, "")]
    assert share_of(before + new) == VersionShare((0, 1), 2, 3, True)
    assert share_of([*before, *new, (0, NEW + 4, "main")]) is None
    assert share_of([*before, (2, DEPLOYED[0, 2] + EFFECT_MS, "main")]) is None
    assert share_of(new) is None
    assert share_of(before + new, first_day_ms=NEW + 1) is None


def test_a_parent_that_fails_later_than_its_child_is_not_an_incident() -> None:
    """It has waited for its other branches, so the latest child that failed belongs to another parent."""
    children = FailureCount(wf_spec="part", runs=2, first_ms=1, last_ms=2, last_run="b_1", cause_id="c-1")
    parents = FailureCount(step="part", runs=2, first_ms=3, last_ms=4, last_run="a", original_cause_id="c-1")
    assert [(it.cause, it.parents) for it in incidents_of([children, parents])] == [(children, [parents])]
    parents.original_cause_id = "c-2"
    assert len(incidents_of([children, parents])) == 2


def test_a_share_is_never_too_high() -> None:
    """Compared with the runs themselves, for random mixtures of versions and causes."""
    kinds = set()
    for seed in range(300):
        chance = random.Random(seed)
        runs: list[Run] = [(0, 1, ""), (1, NEW + 1, "main")]
        runs += [(chance.choice((1, 2)), DEPLOYED[0, 2] + 1, chance.choice(("main", "main", ""))) for _ in range(40)]
        for _ in range(chance.randrange(6)):
            cause = chance.choice(("main", "rare", "other"))
            end = chance.choice((NEW + 2, NEW + 2 if cause == "main" else 2))
            runs.append((chance.randrange(2) if end > NEW else 0, end, cause))
        share = share_of(runs)
        kinds.add(share and share.is_exact)
        if share is not None:
            newer = [cause for revision, _, cause in runs if revision]
            assert share.runs == len(newer), seed
            assert share.failed == newer.count("main") if share.is_exact else share.failed <= newer.count("main"), seed
    assert kinds == {None, True, False}


@pytest.mark.parametrize("kind", ["task", "thread", "exception"])
def test_the_failure_of_a_child_is_counted_once(browser: Browser, shop: Client, kind: str) -> None:
    """08/E-1432. Its parent and grandparent are named with it. Without the child, they are failures of their own."""
    status: LHStatus = EXCEPTION if kind == "exception" else ERROR

    async def refuse() -> None:
        raise ConnectionError(f"the {kind} of parcel 17 is lost")

    task = shop.work(f"lose-{kind}", refuse)

    def child(thread: WorkflowThread) -> None:
        if kind == "exception":
            thread.fail("lost", "Parcel 17 is lost")
        elif kind == "thread":
            thread.spawn_thread(lambda side: side.execute(task) and None, "side")
        else:
            thread.execute(task)

    names = [shop.deploy(f"child-{kind}", child)]
    for word in ("parent", "grandparent"):
        names.append(shop.deploy(f"{word}-{kind}", lambda it: it.wait_for_child_wf(it.run_wf(names[-1])) and None))

    def listed() -> dict[str, Any]:
        found = browser.view("now")["exceptions" if status == EXCEPTION else "failures"]
        return {cause["workflow"]: cause for cause in found if cause["workflow"] in names}

    before = browser.view("now")["failed"]
    runs = [shop.run(names[2], status) for _ in range(2)]
    eventually(lambda: not browser.view("now")["leftOut"], "all failures are examined")
    assert list(listed()) == names[:1]
    cause = listed()[names[0]]
    assert {parent["workflow"]: parent["count"] for parent in cause["parents"]} == dict.fromkeys(names[1:], 2)
    assert browser.view("now")["failed"] - before == (2 if status == ERROR else 0)
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run_id_of(cause["sample"])))
    eventually(lambda: set(listed()) == set(names), "no failure is hidden")
    for run in runs:
        shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


def test_the_main_incident_is_the_headline(
    open_page: Callable[..., Any], shop: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """08/E-1430. A small cause has one line. The page sees only this test's failures, and no queue without a worker."""

    async def charge(number: int) -> None:
        if number % 3 or number == 12:
            raise ConnectionError("the bank is down") if number % 3 else ValueError("the card has expired")

    task = shop.work("charge", charge)
    name = shop.deploy("checkout", lambda thread: thread.declare_int("number") and None)
    runs = [shop.run(name, number=0)]
    shop.deploy("checkout", lambda thread: thread.execute(task, thread.declare_int("number")) and None)
    runs += [
        shop.run(name, ERROR if number % 3 or number == 12 else COMPLETED, number=number) for number in range(1, 13)
    ]
    monkeypatch.setattr(overview, "CountWfRunsRequest", functools.partial(CountWfRunsRequest, wf_spec=name))
    monkeypatch.setattr(overview, "abandoned", lambda _client: [])
    page = open_page("now")
    # The step has failed in nine runs, eight of them with this cause.
    page.get_by_role("heading", name=f"{task} has failed in at least 66 % of {name} runs since version 0.1").wait_for()
    page.get_by_text("9 failures in the last 7 days").wait_for()
    assert page.get_by_role("listitem").filter(has_text="the card has expired").bounding_box()["height"] < 48
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=runs.pop().id))
    page.reload()
    page.get_by_role("heading", name=f"{task} has failed in 73 % of {name} runs since version 0.1").wait_for()
    for run in runs:
        shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))
