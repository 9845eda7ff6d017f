"""User tasks can be found, claimed and completed, by a clerk with one right too."""

from pathlib import Path

import httpx

from littlehorse.durable import deploy
from tests.server.security.callers import ADMIN, Callers, acls
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess
from tests.web.api.conftest import config_of, ok, problem, serving
from tests.web.api.workflows import holiday


def test_a_task_from_the_list_to_the_result(api: httpx.Client) -> None:
    """Without authentication, each change names its user. That for an earlier task is refused (06/E-1801)."""
    run = ok(api.post("/workflows/holiday/runs", json={"days": 10, "group": "desk"}), 201)["run"]
    (listed,) = ok(api.get("/user-tasks", params={"group": "desk"}))["user_tasks"]
    assert (listed["run"], listed["notes"], listed["title"]) == (run, "10 days off", {"days": 10})
    path = f"/user-tasks/{listed['user_task']}"

    def change(verb: str, user: str, **fields: object) -> httpx.Response:
        return api.post(f"{path}/{verb}", json={"user": user, **fields})

    problem(change("complete", "ada", answers={"approved": True}, opened_ms=listed["opened_ms"] - 1), 404)
    assert change("claim", "bob", opened_ms=listed["opened_ms"]).status_code == 204
    problem(change("complete", "ada", answers={"approved": True}), 409)
    assert change("release", "bob").status_code == 204
    assert change("save", "ada", answers={"amount": 2}).status_code == 204
    assert change("comment", "bob", comment="fine").status_code == 204
    task = ok(api.get(path))
    assert ok(api.get(f"/user-tasks/{listed['user_task'].replace('/', '%2F').replace('-', '%2d')}")) == task
    assert (task["user"], task["saved_answers"], task["answers_schema"]["required"]) == (
        "ada",
        {"amount": 2.0},
        ["approved"],
    )
    assert "answers.approved must be true" in problem(change("complete", "ada", answers={"approved": "no"}), 422)
    assert "approved" in problem(change("complete", "ada", answers={}), 422)
    for _ in range(2):
        assert change("complete", "ada", answers={"approved": True}).status_code == 204
    problem(change("complete", "ada", answers={"approved": False}), 409)
    assert ok(api.get(f"/runs/{run}?wait=50"))["result"] is True


def test_a_clerk_has_only_the_tasks_of_the_own_group(tmp_path: Path) -> None:
    """The clerk reads no run, and acts for no other user."""
    server = ServerProcess(tmp_path / "data", "--shards", "1")
    try:
        server.start()
        with config_of(server) as config:
            deploy(holiday, config=config)
        server.terminate()
        with Provider() as provider:
            server.arguments += provider.flags
            with Callers(server.start()) as callers, serving(server.address) as api:
                callers.lock()
                callers.put(ADMIN, "ann", acls(("ACL_USER_TASK", "RUN"), name="inbox/warehouse"))
                _work_as_clerk(api)
    finally:
        server.kill()


def _work_as_clerk(api: httpx.Client) -> None:
    api.headers["Authorization"] = f"Bearer {ADMIN}"
    for group in ("warehouse", "payroll"):
        ok(api.post("/workflows/holiday/runs", json={"days": 1, "group": group}), 201)
    tasks = {each["group"]: each for each in ok(api.get("/user-tasks"))["user_tasks"]}
    own, other = (f"/user-tasks/{tasks[group]['user_task']}" for group in ("warehouse", "payroll"))
    api.headers["Authorization"] = "Bearer ann"
    assert [each["group"] for each in ok(api.get("/user-tasks"))["user_tasks"]] == ["warehouse"]
    answers = {"answers": {"approved": True}}
    problem(api.get(other), 403)
    problem(api.post(f"{other}/claim"), 403)
    problem(api.post(f"{other}/complete", json=answers), 403)
    problem(api.post(f"{own}/complete", json={**answers, "user": "bob"}), 403)
    problem(api.get(f"/runs/{tasks['warehouse']['run']}"), 403)
    assert api.post(f"{own}/complete", json=answers).status_code == 204
    assert ok(api.get(own))["user"] == "ann"
