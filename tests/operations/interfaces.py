"""Asks for an operation in the words of each interface, and translates the answer to `DONE` or `REFUSED`."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import httpx

from littlehorse.client import Client, Conflict, Run
from tests.cli.conftest import Result
from tests.web.dashboard.conftest import Browser
from tests.web.dashboard.test_forms import submit

DONE, REFUSED = "done", "refused"

CLIENT: dict[str, Callable[[Run[Any]], object]] = {
    "retry": lambda run: run.rescue(),
    "skip": lambda run: run.rescue(skip=True),
    "skip origin": lambda run: run.rescue(skip="origin"),
    "skip own": lambda run: run.rescue(skip="own"),
    "migrate": lambda run: run.migrate(),
    "migrate and retry": lambda run: run.migrate(rescue=True),
    "retry on latest": lambda run: run.rescue(migrate=True),
    "rerun": lambda run: run.rerun("fulfil"),
    "correct": lambda run: run.set_variable("euros", 7),
    "cancel": lambda run: run.cancel(),
    "stop": lambda run: run.stop(),
    "resume": lambda run: run.resume(),
    "delete": lambda run: run.delete(),
}
LH = {
    "retry": "runs rescue {run}",
    "skip origin": "runs rescue {run} --skip-origin",
    "skip own": "runs rescue {run} --skip-own",
    "retry on latest": "runs rescue {run} --migrate",
    "rerun": "runs rerun {run} --from fulfil",
    "correct": "variables set {run} euros 7",
    "cancel": "runs cancel {run}",
    "stop": "runs stop {run}",
    "resume": "runs resume {run}",
    "delete": "runs delete {run}",
}
BULK = {
    "retry": "repairs rescue {workflow}",
    "skip origin": "repairs rescue {workflow} --skip-origin",
    "migrate": "runs migrate {workflow} --from 0.0",
    "migrate and retry": "runs migrate {workflow} --from 0.0 --rescue",
    "retry on latest": "repairs rescue {workflow} --migrate",
    "rerun": "repairs rerun {workflow} --status error --from fulfil",
    "cancel": "repairs cancel {workflow} --status {status}",
    "stop": "repairs stop {workflow}",
    "resume": "repairs resume {workflow}",
    "delete": "repairs delete {workflow} --status {status}",
}
# The end of the path, and the body.
HTTP: dict[str, tuple[str, dict[str, object]]] = {
    "retry": ("rescue", {}),
    "skip": ("rescue", {"skip": True}),
    "skip origin": ("rescue", {"skip": "origin"}),
    "skip own": ("rescue", {"skip": "own"}),
    "retry on latest": ("rescue", {"migrate": True}),
    "cancel": ("cancel", {}),
}
# The RPC of a button, and the fields beside the id of the run.
DASHBOARD: dict[str, tuple[str, dict[str, object]]] = {
    "retry": ("RescueThreadRun", {}),
    "skip origin": ("RescueThreadRun", {"skipsOrigin": True}),
    "skip own": ("RescueThreadRun", {"skipCurrentNode": True}),
    "retry on latest": ("RescueThreadRun", {"migrate": True}),
    "rerun": ("RerunWfRun", {}),
    "correct": ("SetVariable", {"name": "euros"}),
    "cancel": ("CancelWfRun", {}),
    "stop": ("StopWfRun", {}),
    "resume": ("ResumeWfRun", {}),
}
OFFERED = {"client": CLIENT, "lh": LH, "bulk": BULK, "http": HTTP, "dashboard": DASHBOARD}


def offering(operation: str) -> list[str]:
    """Returns the interfaces that have an operation."""
    return [name for name, operations in OFFERED.items() if operation in operations]


@dataclass
class Interfaces:
    """The interfaces of one server."""

    client: Client
    lh: Callable[[str], Result]
    api: httpx.Client
    browser: Browser

    def ask(self, interface: str, operation: str, run: Run[Any]) -> str:
        """Asks for an operation. Fails the test for any answer other than the released ones."""
        return str(getattr(self, f"_through_{interface}")(operation, run))

    def _through_client(self, operation: str, run: Run[Any]) -> str:
        try:
            CLIENT[operation](run)
        except Conflict:
            return REFUSED
        return DONE

    def _through_lh(self, operation: str, run: Run[Any]) -> str:
        result = self.lh(LH[operation].format(run=run.id))
        assert result.exit_code in (0, 1), result.err
        return REFUSED if result.exit_code else DONE

    def _through_bulk(self, operation: str, run: Run[Any]) -> str:
        """The trial of a repair takes one run, and the variable selects this one."""
        workflow = self.browser.view("run", id=run.id)["workflow"]["name"]
        command = BULK[operation].format(workflow=workflow, status=run.status().lower())
        result = self.lh(f"{command} --var name={run.id} -o json")
        assert result.exit_code == 0, result.err
        assert [it["run"] for it in json.loads(result.out)["told"]] == [run.id], result
        return DONE

    def _through_http(self, operation: str, run: Run[Any]) -> str:
        path, body = HTTP[operation]
        response = self.api.post(f"/runs/{run.id}/{path}", json=body)
        assert response.status_code in (200, 409), response.text
        return DONE if response.is_success else REFUSED

    def _through_dashboard(self, operation: str, run: Run[Any]) -> str:
        rpc, fields = DASHBOARD[operation]
        request = {"wfRunId": {"id": run.id}, **fields}
        if operation == "correct":
            response = submit(self.browser, rpc, request, texts={"euros": "7"})
        elif operation == "rerun":
            threads = self.browser.view("run", id=run.id)["threads"]
            step = next(step for step in threads[0]["steps"] if step["title"] == "fulfil")
            response = submit(self.browser, rpc, request | {"position": step["position"]}, texts={})
        else:
            response = self.browser.change(rpc, request)
        assert response.status in (200, 409), response.body
        return DONE if response.status == 200 else REFUSED
