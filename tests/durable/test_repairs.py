"""A rescue, a correction or a rerun of a Python workflow is exact, or it is refused."""

import inspect
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import CreateRepairRequest, GetRepairRequest
from littlehorse._connection.admin.client import rpc_on
from littlehorse._runs.story.run_data import fetch_history
from littlehorse.client import Conflict, Run, RunFailed, TimedOut
from littlehorse.durable import WorkflowDefinition
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.model import TASK_FAILED, TASK_SUCCESS, ListTaskRunsRequest, RescueThreadRunRequest, SearchWfRunRequest
from littlehorse.testing import clock
from littlehorse.testing import until as eventually
from tests.durable import repaired_programs as programs
from tests.durable.repaired_programs import BEGUN, DONE, DOWN, HELD
from tests.durable.waiting_server import Site, site_with

SECONDS = 60
EFFECTS: dict[WorkflowDefinition[[], None], str] = {
    programs.plain: "a b x",
    programs.wrapped: "b x",
    programs.gathered: "a1 a2 x",
    programs.grouped: "a1 a2 b x",
    programs.pooled: "a a+ a++ b b+ b++ c c+ c++ x x+ x++",
    programs.in_time: "b x",
    programs.fallback: "x",
    programs.listening: "x",
    programs.parent: "a1 a2 x",
    programs.limited: "a1 a2 x",
}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    workflows = [each for each in vars(programs).values() if isinstance(each, WorkflowDefinition)]
    workflows.remove(programs.by_shortcuts)
    with site_with(workflows, tmp_path_factory.mktemp("repairs"), "--movable-clock") as found:
        Deployment([programs.by_shortcuts]).register(found.config)
        yield found


@pytest.fixture(autouse=True)
def _forget() -> None:
    for kept in (BEGUN, DONE, DOWN, HELD):
        kept.clear()
    DOWN.add("never")


def failed(site: Site, flow: Any, *arguments: Any, down: str = "x") -> Run[Any]:
    """Returns a run that has failed during an outage, which is over."""
    DOWN.update(down)
    run: Run[Any] = site.client.start(flow, *arguments)
    assert run.wait(SECONDS) == "ERROR"
    DOWN.difference_update(down)
    return run


def tasks_with(site: Site, run: Run[Any], status: int) -> int:
    tasks = site.config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results
    return sum(it.status == status and it.task_def_id.name == "do" for it in tasks)


@pytest.mark.parametrize("skips", [False, True])
@pytest.mark.parametrize("flow", EFFECTS, ids=lambda it: it.name)
def test_a_rescue_has_every_effect_once(site: Site, flow: Any, skips: bool) -> None:
    """03/E-1112, 03/E-1150, 03/E-1151"""
    run = failed(site, flow)
    run.rescue(skip=skips)
    if flow in (programs.grouped, programs.listening):
        run.send_event("go")
    run.result(timeout=SECONDS)
    assert sorted(DONE) == [each for each in EFFECTS[flow].split() if each != "x" or not skips]


def test_a_rescue_restarts_a_task_that_the_failure_has_cancelled(site: Site) -> None:
    """03/E-1150"""
    HELD.add("a1")
    run = failed(site, programs.grouped)
    HELD.clear()
    run.rescue()
    run.send_event("go")
    run.result(timeout=SECONDS)
    assert (sorted(DONE), BEGUN.count("a1")) == (["a1", "a2", "b", "x"], 2)


@pytest.mark.parametrize("has_try", [False, True])
def test_a_rescue_retries_only_the_other_errors_that_would_end_the_run(site: Site, has_try: bool) -> None:
    """03/E-1150: one activation gets all three."""
    HELD.update("xyz")
    DOWN.update("xyz")
    run = site.client.start(programs.tolerant, has_try)
    eventually(lambda: len(BEGUN) == 3)
    run.stop()
    HELD.clear()
    eventually(lambda: run.status() == "HALTED")
    run.resume()
    assert run.wait(SECONDS) == "ERROR"
    DOWN.clear()
    run.rescue()
    run.result(timeout=SECONDS)
    assert sorted(DONE) == ["x", "z"]


def test_a_user_task_beside_the_failure_stays_open(site: Site) -> None:
    """03/E-1150"""
    run = failed(site, programs.asking)
    [user_task] = run.user_tasks()
    run.rescue()
    user_task.complete("clerk", {"approved": True})
    assert run.result(timeout=SECONDS) is True


@pytest.mark.parametrize("is_at_once", [False, True])
def test_failed_children_are_rescued_in_any_order_or_at_once(site: Site, is_at_once: bool) -> None:
    """03/E-1152, 03/E-1202"""
    DOWN.update("xyz")
    run, stub = site.client.start(programs.parent_of_three), site.config.stub()
    search = SearchWfRunRequest(wf_spec_name="child", parent_wf_run_id=run.wf_run_id, status="ERROR")
    eventually(lambda: len(stub.SearchWfRun(search).results) == 3)
    assert run.wait(SECONDS) == "ERROR"
    DOWN.clear()
    for id in [run.wf_run_id] if is_at_once else reversed(stub.SearchWfRun(search).results):
        stub.RescueThreadRun(RescueThreadRunRequest(wf_run_id=id))
    eventually(lambda: run.status() == "COMPLETED")
    assert sorted(DONE) == ["x", "y", "z"]


def test_one_rescue_retries_the_errors_that_have_followed_the_first(site: Site) -> None:
    """03/E-1412"""
    HELD.update("yz")
    DOWN.update("xyz")
    run = site.client.start(programs.one_by_one)
    assert run.wait(SECONDS) == "ERROR"
    HELD.clear()
    eventually(lambda: tasks_with(site, run, TASK_FAILED) == 3)
    DOWN.clear()
    run.rescue()
    run.result(timeout=SECONDS)
    assert sorted(DONE) == ["x", "y", "z"]


def test_a_business_exception_keeps_its_name_whatever_its_cause(site: Site) -> None:
    """03/E-1418"""
    DOWN.add("x")
    run = site.client.start(programs.giving_up)
    assert run.wait(SECONDS) == "EXCEPTION"
    with pytest.raises(Conflict):
        run.rescue()


@pytest.mark.parametrize("has_sleep", [False, True])
def test_a_timer_that_races_with_a_retried_task_begins_again(site: Site, has_sleep: bool) -> None:
    """03/E-1417"""
    run = failed(site, programs.racing, has_sleep)
    clock.skip(site.server.address, timedelta(hours=2), None)
    run.rescue()
    assert run.result(timeout=SECONDS) is True


def test_a_rescue_retries_a_caught_error_if_nothing_else_could_change(site: Site) -> None:
    """03/E-1413"""
    (run := failed(site, programs.collecting)).rescue()
    run.result(timeout=SECONDS)
    assert sorted(DONE) == ["a", "x"]


def test_a_correction_takes_no_item_twice(site: Site) -> None:
    """03/E-1416"""
    run = failed(site, programs.taking, "")
    run.set_variable("suffix", "!")
    run.rescue()
    with pytest.raises(RunFailed, match="cannot reach the arguments"):
        run.result(timeout=SECONDS)
    assert not DONE


def test_a_rerun_from_the_failed_task_keeps_what_other_branches_have_done(site: Site) -> None:
    """03/E-1414: also the task that ends after the run has failed."""
    HELD.update("xc")
    DOWN.add("x")
    run = site.client.start(programs.unlocking)
    eventually(lambda: tasks_with(site, run, TASK_SUCCESS) == 4)
    HELD.remove("x")
    assert run.wait(SECONDS) == "ERROR"
    HELD.clear()
    eventually(lambda: tasks_with(site, run, TASK_SUCCESS) == 6)
    again = run.rerun("do", force=True)  # despite the unlocking (03/E-1743)
    assert again.wait(SECONDS) == "ERROR"
    DOWN.clear()
    again.rerun("do", force=True).result(timeout=SECONDS)
    assert sorted(DONE) == ["a1", "a2", "b1", "b2", "c", "unlock", "unlock", "unlock", "x"]


def test_a_second_rerun_must_be_forced_if_the_first_has_done_work(site: Site) -> None:
    """03/E-1570"""
    run = failed(site, programs.plain)
    DOWN.add("x")
    assert run.rerun("do").wait(SECONDS) == "ERROR"
    DOWN.clear()
    (again := run.rerun("do")).result(timeout=SECONDS)
    with pytest.raises(Conflict, match=f"The run {again.id} has taken over"):
        run.rerun("do")
    run.rerun("do", force=True).result(timeout=SECONDS)
    assert DONE.count("x") == 2


def test_a_rerun_names_the_work_beside_its_step_that_it_would_repeat(site: Site) -> None:
    """03/E-1570, 07/E-1740"""
    HELD.add("b")
    DOWN.add("x")
    run = site.client.start(programs.late)
    eventually(lambda: tasks_with(site, run, TASK_FAILED) == 1)
    HELD.clear()
    assert run.wait(SECONDS) == "ERROR"
    with pytest.raises(Conflict, match=r"completed beside it: do\. "):
        run.rerun("do")
    create, get = (rpc_on(site.config.channel(), it) for it in ("CreateRepair", "GetRepair"))
    for force in (False, True):
        repair = GetRepairRequest(
            id=create(CreateRepairRequest(does="rerun", step="do", runs=[run.id], force=force)).id
        )
        [result] = eventually(lambda repair=repair: get(repair).results)
        assert ("completed beside it" in result.text) != force


@pytest.mark.parametrize("reserves", [False, True])
def test_a_rerun_from_a_failed_child_replaces_only_the_failed_children(site: Site, reserves: bool) -> None:
    """03/E-1570, 03/E-1571: the first child fails after the run."""
    HELD.update("xy")
    DOWN.update("xy")
    run = site.client.start(programs.family, reserves)

    def ended(status: str) -> int:
        names = ("child", "reserving")[: 1 + reserves]
        searches = (SearchWfRunRequest(wf_spec_name=it, parent_wf_run_id=run.wf_run_id, status=status) for it in names)
        return sum(len(site.config.stub().SearchWfRun(it).results) for it in searches)

    eventually(lambda: ended("COMPLETED") == 1)
    HELD.remove("x")
    assert run.wait(SECONDS) == "ERROR"
    HELD.clear()
    eventually(lambda: ended("ERROR") == 2)
    DOWN.clear()
    if reserves:
        with pytest.raises(Conflict, match="completed beside it: reserving"):
            run.rerun("child")
    run.rerun("child", force=reserves).result(timeout=SECONDS)
    assert sorted(DONE) == ["a", *["reserve-y"] * 2 * reserves, "x", "y"]


def test_a_rerun_gets_the_events_that_the_failed_run_has_accepted(site: Site) -> None:
    """03/E-1572"""
    run = failed(site, programs.cart)
    run.send_event("item", "tea")
    run.send_event("go", "paid")
    assert run.rerun("do").result(timeout=SECONDS) == ["tea", "paid"]


@pytest.mark.parametrize("skips", [False, True])
def test_a_rerun_keeps_what_a_rescue_has_achieved(site: Site, skips: bool) -> None:
    """03/E-1573"""
    HELD.update("ya")
    DOWN.update("xy")
    run = site.client.start(programs.collected)
    eventually(lambda: tasks_with(site, run, TASK_FAILED) == 1)
    HELD.remove("y")
    eventually(lambda: tasks_with(site, run, TASK_FAILED) == 2)
    HELD.remove("a")
    assert run.wait(SECONDS) == "ERROR"
    DOWN.clear()
    run.rescue(skip=skips)
    if skips:
        assert run.wait(SECONDS) == "ERROR"
        run = run.rerun("do")
    assert run.result(timeout=SECONDS) == ["y", "a"]
    assert sorted(DONE) == ["a", *["x"] * (not skips), "y"]


@pytest.mark.parametrize(("has_watchdog", "reruns", "crowd"), [(False, False, 100), (False, True, 0), (True, False, 0)])
def test_a_retried_task_ends_before_its_rivals(site: Site, has_watchdog: bool, reruns: bool, crowd: int) -> None:
    """03/E-1574"""
    HELD.update(("x", "slow"))
    DOWN.add("x")
    run = site.client.start(programs.rivals, has_watchdog, crowd)
    eventually(lambda: len(BEGUN) == 2 - has_watchdog)
    HELD.remove("x")
    assert run.wait(SECONDS) == "ERROR"
    HELD.clear()
    DOWN.clear()
    eventually(lambda: tasks_with(site, run, TASK_SUCCESS) == 1 - has_watchdog)
    clock.skip(site.server.address, timedelta(hours=2), None)
    if reruns:
        run = run.rerun("do")
    else:
        run.rescue()
    assert (run.result(timeout=SECONDS), "escalate" in BEGUN) == ("x", False)


def test_an_earlier_race_does_not_count_against_a_rerun(site: Site) -> None:
    """03/E-1574"""
    failed(site, programs.after_a_race).rerun("do").result(timeout=SECONDS)


def test_a_user_task_that_a_rescue_starts_again_has_its_owner_and_draft(site: Site) -> None:
    """03/E-1575"""
    HELD.update("xa")
    DOWN.add("x")
    run = site.client.start(programs.onboarding)
    [user_task] = eventually(lambda: list(run.user_tasks()))
    eventually(lambda: len(BEGUN) == 2)
    user_task.claim("ann")
    user_task.save("ann", {"approved": True})
    HELD.remove("x")
    eventually(lambda: not any(it.is_open for it in run.user_tasks()))
    HELD.clear()
    assert run.wait(SECONDS) == "ERROR"
    DOWN.clear()
    run.rescue()
    assert [(it.user, it.answers) for it in run.user_tasks() if it.is_open] == [("ann", {"approved": True})]


def test_a_rerun_does_not_double_an_open_child(site: Site) -> None:
    """03/E-1415"""
    run = failed(site, programs.shipping)
    with pytest.raises(Conflict, match=r"Its child WfRun \S+ has not ended") as refusal:
        run.rerun("gather")
    (child := site.client.run_by_id(str(refusal.value).partition("child WfRun ")[2].split()[0])).cancel()
    child.wait(SECONDS)
    run.rerun("gather").cancel()


def test_a_refusal_names_the_steps_and_the_rerun_works(site: Site) -> None:
    run = failed(site, programs.compensated)
    with pytest.raises(Conflict, match=r"has begun or cancelled do, share, .* rerun from the first step that"):
        run.rescue()
    assert run.rerun("share").wait(SECONDS) == "ERROR"


def test_a_rerun_takes_over_from_a_run_its_children_and_its_failed_reruns(site: Site) -> None:
    """03/E-1200, 03/E-1201, 03/E-1741"""
    DOWN.add("x")
    run, stub = site.client.start(programs.parent), site.config.stub()
    assert run.wait(SECONDS) == "ERROR"
    first = run.rerun("gather")
    assert first.wait(SECONDS) == "ERROR"
    DOWN.clear()
    (second := run.rerun("gather", force=True)).result(timeout=SECONDS)
    searches = (SearchWfRunRequest(wf_spec_name="child", parent_wf_run_id=it.wf_run_id) for it in (run, first))
    children = [stub.SearchWfRun(search).results[0] for search in searches]
    for id in (run.wf_run_id, first.wf_run_id, *children):
        history = rpc_on(site.config.channel(), "GetWfRunHistory")(id)
        assert history.taken_over_by == history.rescue.rerun == second.wf_run_id
        assert not fetch_history(lambda rpc, it: rpc_on(site.config.channel(), rpc)(it), id).HasField("rescue")
        with pytest.raises(grpc.RpcError, match=f"The run {second.id} has taken over"):
            stub.RescueThreadRun(RescueThreadRunRequest(wf_run_id=id))
    assert DONE.count("x") == 1


def test_retention_spares_a_child_until_its_parent_is_done_with_it(site: Site) -> None:
    """03/E-1203"""
    DOWN.add("x")
    stopped, broken = (site.client.start(programs.keeping, name) for name in "ax")
    eventually(lambda: sum(bool(it.waits_for()) for it in site.client.runs("brief")) == 2)
    stopped.stop()
    for days in (0.01, 3):
        clock.skip(site.server.address, timedelta(days=days), SECONDS)
    assert broken.wait(SECONDS) == "ERROR"
    DOWN.clear()
    stopped.resume()
    broken.rescue()
    assert [it.result(timeout=SECONDS) for it in (stopped, broken)] == ["a", "x"]
    clock.skip(site.server.address, timedelta(days=1, seconds=1), SECONDS)
    eventually(lambda: not list(site.client.runs("brief")))


@pytest.mark.parametrize(("has_error", "status"), [(False, "EXCEPTION"), (True, "ERROR")])
def test_a_group_of_business_exceptions_is_a_business_exception(site: Site, has_error: bool, status: str) -> None:
    with pytest.raises(RunFailed) as failure:
        (run := site.client.start(programs.declining, has_error)).result(timeout=SECONDS)
    assert (run.status(), failure.value.name == "declined") == (status, not has_error)


def test_what_does_not_reach_the_calls_of_each_is_reported(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    run = failed(site, programs.batch, ["x", "a"])
    run.set_variable("names", ["y", "a"])
    assert "Calls that `each` or `gather` has already made from names keep their items" in caplog.text
    run.rescue(skip=True)
    with pytest.raises(RunFailed, match="do was skipped, so it has no result"):
        run.result(timeout=SECONDS)


def test_a_correction_says_that_a_wait_keeps_its_key(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    run = site.client.start(programs.paying, "17")
    eventually(lambda: "paid" in [it.subject for it in run.waits_for()])
    run.set_variable("order", "71")
    assert "The wait for paid keeps its key, even if that came from order" in caplog.text


def test_a_rerun_by_name_begins_at_the_call_that_has_failed(site: Site) -> None:
    run = failed(site, programs.batch, ["x", "a", "b"])
    assert run.rerun("do").result(timeout=SECONDS) == ["x", "a", "b"]


def test_a_step_can_be_retried_if_the_workflow_needs_its_skipped_result(site: Site) -> None:
    run = failed(site, programs.using)
    run.rescue(skip=True)
    with pytest.raises(RunFailed, match="do was skipped"):
        run.result(timeout=SECONDS)
    run.rescue()
    assert run.result(timeout=SECONDS) == "X"


def test_a_handler_that_is_cut_off_fails_its_run(site: Site) -> None:
    run = site.client.start(programs.leaving)
    run.send_event("go")
    eventually(lambda: DONE)
    run.send_event("leave")
    with pytest.raises(RunFailed, match="its handler of the event go still waits"):
        run.result(timeout=SECONDS)


def test_a_request_outlasts_an_error_of_its_run(site: Site) -> None:
    HELD.add("a")
    DOWN.add("x")
    run = site.client.start(programs.answering)
    with pytest.raises(TimedOut):
        run.request("add", key="first", timeout=0)
    eventually(lambda: "a" in BEGUN)
    run.send_event("go")
    assert run.wait(SECONDS) == "ERROR"
    with pytest.raises(TimedOut):
        run.request("add", key="first", timeout=0)
    with pytest.raises(Conflict, match="was not sent"):
        run.request("add", key="second")
    HELD.clear()
    DOWN.clear()
    run.rescue()
    assert run.request("add", key="first", timeout=SECONDS) == "a"


def test_a_rescue_starts_an_expired_timeout_again(site: Site) -> None:
    """03/E-1150"""
    run = failed(site, programs.impatient)
    run.send_event("go", "late")
    run.rescue()
    assert (run.result(timeout=SECONDS), DONE) == ("late", ["a"])


@pytest.mark.parametrize("has_branches", [False, True])
def test_a_timeout_around_a_retried_task_begins_again(site: Site, has_branches: bool) -> None:
    """03/E-1150: the task would have effects, and the workflow would not know."""
    runs = [failed(site, programs.hurried, has_branches) for _ in range(2)]
    runs[0].send_event("go", "in time")
    clock.skip(site.server.address, timedelta(hours=2), None)
    for run in runs:
        run.rescue()
    assert runs[0].result(timeout=SECONDS) == "in time"
    clock.skip(site.server.address, timedelta(minutes=59), None)
    assert (runs[1].status(), DONE.count("x")) == ("RUNNING", 2)
    clock.skip(site.server.address, timedelta(minutes=2), None)
    assert runs[1].result(timeout=SECONDS) == "timed out"


def test_a_timeout_beside_a_retried_task_has_expired(site: Site) -> None:
    """03/E-1150"""
    run = failed(site, programs.beside_a_deadline)
    clock.skip(site.server.address, timedelta(hours=2), None)
    run.rescue()
    assert (run.result(timeout=SECONDS), DONE) == ("timed out", ["x"])


def test_an_earlier_result_does_not_stand_for_a_skipped_one(site: Site) -> None:
    run = failed(site, programs.booking, ["a", "x", "b"])
    run.rescue(skip=True)
    with pytest.raises(RunFailed, match="found"):
        run.result(timeout=SECONDS)
    run.set_variable("found", "y")
    run.rescue()
    run.result(timeout=SECONDS)
    assert DONE == ["a", "book-a", "book-y", "b", "book-b"]


def test_a_skipped_statement_unbinds_a_variable_that_it_reads(site: Site) -> None:
    """03/E-7505"""
    run = failed(site, programs.joining, ["a", "x"])
    run.rescue(skip=True)
    with pytest.raises(RunFailed, match="'text' has no value"):
        run.result(timeout=SECONDS)
    run.set_variable("text", "a")
    run.rescue()
    assert run.result(timeout=SECONDS) == "a"


@pytest.mark.parametrize("depth", [0, 2])
def test_a_parent_cleans_up_after_the_running_task_of_its_child(site: Site, depth: int) -> None:
    """03/E-1110"""
    HELD.add("charge")
    run = site.client.start(programs.refunding, depth)
    eventually(lambda: "charge" in BEGUN)
    run.cancel()
    clock.skip(site.server.address, timedelta(0), 0.5)
    HELD.clear()
    assert (run.wait(SECONDS), DONE) == ("EXCEPTION", ["charge", "refund"])


def test_corrections_reach_the_code_and_the_arguments_that_have_failed(site: Site) -> None:
    """03/E-1154: also a variable that the failing activation has assigned, and only until it is assigned again."""
    run = failed(site, programs.dividing, 0)
    for name, value in (("left", 2), ("parts", 1), ("parts", 3)):
        assert run.wait(SECONDS) == "ERROR"
        run.set_variable(name, value)
        run.rescue()
    assert (run.result(timeout=SECONDS), DONE) == ([5, 10, 5, 103], ["a"])


def test_a_value_that_cannot_be_stored_is_cured_by_a_correction(site: Site) -> None:
    run = failed(site, programs.unstorable, True)
    run.set_variable("keeps", False)
    run.rescue()
    assert (run.result(timeout=SECONDS), DONE) == (True, ["a", "b"])


@pytest.fixture(scope="module")
def finished(site: Site) -> Run[Any]:
    run = site.client.start(programs.long_one, "w")
    eventually(lambda: "go" in [it.subject for it in run.waits_for()])
    run.send_event("go", "went")
    assert run.result(timeout=SECONDS) == ["w", "p2", None, "went", "W"]
    return run


@pytest.mark.parametrize(
    ("name", "variables", "effects", "result"),
    [
        ("do(word)", {"word": "v"}, "V end p1 p2 v x", "v p2 None went V"),
        ("gather", {"prefix": "q"}, "W end q1 q2 x", "w q2 None went W"),
        ("child", {}, "W end p2 x", "w p2 None went W"),
        ("go", {"word": "v"}, "V end", "w p2 None went V"),
        ("word.upper()", {"word": "v"}, "V end", "w p2 None went V"),
        ("do", {}, "end", "w p2 None went W"),
    ],
)
def test_a_rerun_executes_only_its_step_and_later_ones(
    finished: Run[Any], name: str, variables: dict[str, str], effects: str, result: str
) -> None:
    """03/E-1153"""
    lines = enumerate(inspect.getsource(programs).splitlines(), 1)
    step = next((str(at) for at, line in lines if "(" in name and name in line), name)
    again = finished.rerun(step, variables=variables, force=step != "do")  # "end" is a cleanup (03/E-1743)
    if step != "do" and "upper" not in name:  # the event had not arrived by then
        again.send_event("go", "went")
    assert " ".join(map(str, again.result(timeout=SECONDS))) == result
    assert " ".join(sorted(DONE)) == effects


def test_a_rescued_run_can_be_rerun(site: Site) -> None:
    """03/E-1153: from the step that the rescue has retried."""
    run = failed(site, programs.wrapped)
    run.rescue()
    run.result(timeout=SECONDS)
    retried = [it for it in run.story().threads[0].steps if it.name == "do"][1]
    run.rerun(f"0:{retried.position}").result(timeout=SECONDS)
    assert DONE == ["x", "b", "x", "b"]


@pytest.mark.slow
def test_a_stopped_run_takes_hundreds_of_events_at_once(site: Site) -> None:
    run = site.client.start(programs.counting)
    eventually(lambda: run.variable("count") == 0)
    run.stop()
    for _ in range(600):
        run.send_event("tick")
    run.resume()
    assert run.result(timeout=SECONDS) == 600


@pytest.mark.parametrize(
    ("step", "effects", "result"), [("share", "left x", 18), ("gather", "left x", 12), ("sleep", "", 12)]
)
def test_a_rerun_continues_after_shortcuts(site: Site, step: str, effects: str, result: int) -> None:
    """03/E-1153"""
    run = site.client.start(programs.by_shortcuts, ["a", "b"], 2)
    assert run.result(timeout=SECONDS) == 12
    DONE.clear()
    assert run.rerun(step, variables={"parts": 1}).result(timeout=SECONDS) == result
    assert " ".join(sorted(DONE)) == effects


@pytest.mark.slow
def test_a_failed_run_is_rescued_and_rerun_after_a_restart(site: Site) -> None:
    run = failed(site, programs.pooled)
    site.server.kill()
    site.server.start()
    run.rescue()
    run.result(timeout=SECONDS)
    assert " ".join(sorted(DONE)) == EFFECTS[programs.pooled]
    run.rerun("do").result(timeout=SECONDS)
