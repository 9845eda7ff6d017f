"""Order, search, paging and counts of an inbox (06/U-94 to U-96)."""

from __future__ import annotations

import random
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import InboxDeadline, InboxGroup
from littlehorse.model import (
    COMPLETED,
    DONE,
    ApplyWorkflowMigrationPlanRequest,
    DeleteUserTaskDefRequest,
    DeleteWfRunRequest,
    DeleteWfSpecRequest,
    PutUserTaskDefRequest,
    PutWorkflowMigrationPlanRequest,
    UserTaskRunId,
    WfRunId,
)
from littlehorse.workflow import WorkflowThread
from tests.server.security.sign_in.office import Office, refusal, runs_of, values
from tests.support.driver import eventually

DAY = 86_400


def all_pages(office: Office, token: str, **fields: Any) -> list[str]:
    """Returns the runs of a whole list, and checks the count on each page."""
    pages = [office.search(token, **fields)]
    while pages[-1].bookmark:
        pages.append(office.search(token, bookmark=pages[-1].bookmark, **fields))
    runs = [run for page in pages for run in runs_of(page)]
    assert {page.matches for page in pages} == {len(runs)}
    return runs


@pytest.mark.parametrize("size", [150, pytest.param(10_000, marks=[pytest.mark.slow, pytest.mark.timeout(900)])])
def test_the_most_urgent_task_is_on_top(office: Office, size: int) -> None:
    """06/U-95: wherever it is in the order of arrival."""
    group = f"many-{size}"
    urgent = random.Random(size).sample(range(size), 5)
    days = {number: 1 + rank for rank, number in enumerate(urgent)}
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda at: office.start(f"{group}-{at}", group, seconds=days.get(at, 0) * DAY), range(size)))
    clerk = office.clerk(group, group)
    first = office.search(clerk)
    assert runs_of(first)[:5] == [f"{group}-{number}" for number in urgent]
    assert (first.matches, first.available, first.mine, len(first.tasks)) == (size, size, 0, 50)
    assert [row.deadline.cancels for row in first.tasks[:6]] == [True] * 5 + [False]
    ages = [row.task.scheduled_time.ToMilliseconds() for row in first.tasks[5:]]
    assert ages == sorted(ages)
    assert runs_of(office.search(clerk, text=f"{group}-{size - 1}")) == [f"{group}-{size - 1}"]
    if size < 1000:
        assert sorted(all_pages(office, clerk, limit=40)) == sorted(f"{group}-{at}" for at in range(size))


def test_lists_and_counts(office: Office) -> None:
    """06/U-94, U-95: a bookmark survives the completion of earlier tasks."""
    tasks = {id: office.offer(id, team) for id, team in zip("abcdef", ["red"] * 4 + ["blue", "green"], strict=True)}
    ann, bob = office.clerk("ann", "red", "blue"), office.clerk("bob", "red")
    office.change(ann, tasks["b"], "CLAIM")
    office.change(bob, tasks["c"], "CLAIM")
    found = {name: all_pages(office, ann, list=name, limit=1) for name in ("OPEN", "MINE", "AVAILABLE", "DONE")}
    assert found == {"OPEN": [*"abde"], "MINE": ["b"], "AVAILABLE": [*"ade"], "DONE": []}
    blue = office.search(ann, list="AVAILABLE", groups=["blue"])
    assert (runs_of(blue), blue.mine, blue.available) == (["e"], 1, 1)
    assert blue.groups == [InboxGroup(name="blue", available=1), InboxGroup(name="red", available=2)]
    bookmark = office.search(ann, limit=2).bookmark
    for id in "ab":
        office.change(ann, tasks[id], "COMPLETE", count=1)
    assert runs_of(office.search(ann, bookmark=bookmark)) == [*"de"]
    assert all_pages(office, ann, list="DONE", limit=1) == [*"ba"]
    assert runs_of(office.search(ann, list="DONE", text="red shelf")) == [*"ba"]


def test_search_finds_only_what_rows_show(office: Office) -> None:
    """06/U-96, E-7163: a clerk can neither see nor guess a variable, and a reader of runs no masked one."""
    secrets = {"iban": "DE-1234", "private": "salary"}
    task = office.offer("text-1", "text", customer="Straße & Söhne", notes="Call 100% today " + "x" * 20_000, **secrets)
    office.offer("text-2", "text", customer="Miller")
    clerk = office.clerk("tess", "text")
    for text, runs in {
        "STRASSE söhne": ["text-1"], "100% call": ["text-1"], "miller": ["text-2"], "miller call": [], ".*": [],
        " Stocktake  SHELF": ["text-1", "text-2"], "DE-1234": [], "salary": [], "customer": [],
    }.items():  # fmt: skip
        assert runs_of(office.search(office.admin, text=text, groups=["text"])) == runs, text
        expected = [] if text in ("STRASSE söhne", "miller") else runs
        found = office.search(clerk, text=text)
        assert (runs_of(found), found.matches, found.available) == (expected, len(expected), 2), text
    assert [*office.search(clerk).tasks[0].title_values, *office.get(clerk, task).title_values] == []
    row, whole = office.search(office.admin, groups=["text"]).tasks[0], office.get(office.admin, task)
    assert {it.name: it.value for it in row.title_values} == values(customer="Straße & Söhne", iban="*****")
    assert (len(row.task.notes), len(whole.task.notes), len(whole.form.fields)) == (1000, 20_016, 2)
    assert not any(secret.encode() in whole.SerializeToString() for secret in secrets.values())


def test_deadlines_follow_the_claim(office: Office) -> None:
    """06/U-95: a return to the group is a deadline only for the claim that has started it."""

    def returning(thread: WorkflowThread) -> None:
        task = thread.assign_user_task("stocktake", user_group=thread.declare_str("team"))
        thread.release_to_group_on_deadline(task, DAY)
        # It applies only to a task that arrives with a user.
        thread.reassign_user_task_on_deadline(task, DAY // 2, user_group="supervisors")

    office.deploy("returning", returning)
    office.offer("older", "claims")
    task, clerk = office.offer("newer", "claims", "returning"), office.clerk("cleo", "claims")
    assert runs_of(office.search(clerk)) == ["older", "newer"]
    office.change(clerk, task, "CLAIM")
    claimed = office.get(clerk, task)
    due_ms = claimed.task.events[-1].time.ToMilliseconds() + DAY * 1000
    assert claimed.deadline == InboxDeadline(due_ms=due_ms, next_owner="claims")
    assert runs_of(office.search(clerk)) == ["newer", "older"]
    office.change(clerk, task, "RELEASE")
    assert runs_of(office.search(clerk)) == ["older", "newer"]


def test_a_migrated_task_keeps_its_place(office: Office) -> None:
    """06/U-95, 02/M-22: with its claim and its deadline, although its actions are in another order now."""

    def version(is_new: bool) -> Callable[[WorkflowThread], None]:
        def entrypoint(thread: WorkflowThread) -> None:
            task = thread.assign_user_task("stocktake", user_group=thread.declare_str("team"))
            if is_new:
                thread.release_to_group_on_deadline(task, 3 * DAY)
            thread.cancel_user_task_run_after(task, DAY)

        return entrypoint

    old = office.deploy("changing", version(False))
    task, clerk = office.offer("migrant", "migrants", "changing"), office.clerk("mia", "migrants")
    office.change(clerk, task, "SAVE", count=1)
    (before,), new = office.search(clerk).tasks, office.deploy("changing", version(True))
    (node,) = (name for name, node in old.thread_specs["entrypoint"].nodes.items() if node.HasField("user_task"))
    threads = {"entrypoint": {"new_thread_name": "entrypoint", "node_migrations": {node: {"new_node_name": node}}}}
    target = {"major_version": new.id.major_version, "revision": new.id.revision, "thread_migrations": threads}
    plan = office.call(
        "PutWorkflowMigrationPlan", PutWorkflowMigrationPlanRequest(name="on", old_wfSpec=old.id, **target)
    )
    request = ApplyWorkflowMigrationPlanRequest(id=plan.workflow_migration_plan_id, wfRun_id=task.wf_run_id)
    office.call("ApplyWorkflowMigrationPlan", request)
    assert office.call("GetWfRun", task.wf_run_id).wf_spec_id == new.id
    (after,) = office.search(clerk, list="MINE").tasks
    assert (after.deadline, after.deadline.cancels) == (before.deadline, True)
    office.change(clerk, after.task.id, "COMPLETE", count=2)


def test_tasks_of_threads_and_child_runs(office: Office) -> None:
    """06/U-94: each task of a run is a row of its own."""

    def parent(thread: WorkflowThread) -> None:
        team = thread.declare_str("team")
        for name in ("left", "right"):
            thread.spawn_thread(lambda it: it.assign_user_task("stocktake", user_group=team) and None, name)
        thread.wait_for_child_wf(thread.run_wf("ask", {"team": team, "seconds": DAY, "customer": "Child"}))

    office.deploy("parent", parent)
    office.start("family", "families", "parent")
    clerk = office.clerk("fay", "families")
    rows = eventually(lambda: found if len(found := office.search(clerk).tasks) == 3 else None, "all are offered")
    assert [row.wf_spec_name for row in rows] == ["ask", "parent", "parent"]
    for row in rows:
        assert office.get(clerk, row.task.id).title_values == row.title_values
        office.change(clerk, row.task.id, "COMPLETE", count=1)
    eventually(lambda: office.call("GetWfRun", WfRunId(id="family")).status == COMPLETED, "the run completes")


def test_tasks_of_a_long_run(office: Office) -> None:
    """06/U-94: completed nodes leave the record of their run."""

    def long(thread: WorkflowThread) -> None:
        team = thread.declare_str("team")
        thread.do_while(team.is_equal_to("long"), lambda it: it.assign_user_task("stocktake", user_group=team) and None)

    office.deploy("long", long)
    first, clerk = office.offer("long", "long", "long"), office.clerk("lou", "long")
    for number in range(70):
        position = office.call("GetWfRun", first.wf_run_id).thread_runs[0].current_node_position
        office.change(
            clerk, UserTaskRunId(wf_run_id=first.wf_run_id, user_task_guid=f"0-{position}"), "COMPLETE", count=number
        )
    done = office.search(clerk, list="DONE", limit=200)
    assert (len(done.tasks), done.available) == (70, 1)
    office.change(clerk, first, "COMMENT", text="late")
    assert office.get(clerk, first).task.status == DONE


def test_deleted_definitions_and_runs(office: Office) -> None:
    """06/U-94: a task outlives its WfSpec and its form, but not its run."""

    def short(thread: WorkflowThread) -> None:
        task = thread.assign_user_task("gone", user_group=thread.declare_str("team").required())
        thread.cancel_user_task_run_after(task, DAY)

    form = office.call("PutUserTaskDef", PutUserTaskDefRequest(name="gone"))
    spec = office.deploy("short", short)
    task, clerk = office.offer("orphan", "orphans", "short"), office.clerk("otto", "orphans")
    office.call("DeleteWfSpec", DeleteWfSpecRequest(id=spec.id))
    office.call("DeleteUserTaskDef", DeleteUserTaskDefRequest(id={"name": form.name, "version": form.version}))
    (row,) = office.search(office.admin, text="gone", groups=["orphans"]).tasks
    assert (row.HasField("form"), row.deadline.cancels, row.title_values[0].name) == (False, True, "team")
    office.call("DeleteWfRun", DeleteWfRunRequest(id=task.wf_run_id))
    assert office.search(clerk).available == 0
    assert refusal(lambda: office.get(clerk, task)).startswith("NOT_FOUND")


def test_bad_requests(office: Office) -> None:
    """06/U-93, U-95."""
    task, clerk = office.offer("bad", "bad"), office.clerk("bea", "bad")
    for fields in ({"limit": -1}, {"limit": 201}, {"list": 9}, {"bookmark": b"x"}, {"text": "x" * 501}):
        assert refusal(office.search, clerk, **fields).startswith("INVALID_ARGUMENT"), fields
    for guid in ("0-0", "x", "0-99999999999", "00-2", "-1-2", "7-7"):
        other = UserTaskRunId(wf_run_id=WfRunId(id="bad"), user_task_guid=guid)
        assert refusal(office.get, clerk, other).startswith("NOT_FOUND"), guid
    assert "action" in refusal(lambda: office.change(clerk, task, "ACTION_UNSPECIFIED"))
    assert "Comment can't be empty" in refusal(lambda: office.change(clerk, task, "COMMENT"))
    assert "has type INT" in refusal(lambda: office.change(clerk, task, "COMPLETE", count="7"))
