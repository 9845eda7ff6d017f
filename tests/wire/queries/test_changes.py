"""The change feed of a tenant, over gRPC and by webhook (07 section 11). An extension of the contract."""

import hashlib
import hmac
import json
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import grpc
import pytest

from littlehorse.model import OutputTopicConfig, PutTenantRequest
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually
from tests.wire.queries.test_rows import ask

pytestmark = pytest.mark.once

Changes = list[dict[str, Any]]


def read_changes(client: Client, **fields: Any) -> dict[str, Any]:
    """Calls ReadChanges."""
    return ask(client, "ReadChanges", fields)


def enable_changes(client: Client) -> None:
    """Enables the change feed of the default tenant."""
    client.stub.PutTenant(PutTenantRequest(id="default", output_topic_config=OutputTopicConfig()))


async def greet(name: str) -> str:
    """The task of `deploy`."""
    return f"hello {name}"


def deploy(client: Client) -> str:
    """Deploys a workflow with a public, a private and a masked variable, and one task."""
    task_def = client.work("greet", greet)

    def entrypoint(thread: WorkflowThread) -> None:
        name = thread.declare_str("name").as_public()
        thread.declare_str("secret").as_public().masked()
        greeting = thread.declare_str("greeting")
        greeting.assign(thread.execute(task_def, name))

    return client.deploy("greets", entrypoint)


def of_run(changes: Changes, run: str) -> list[str]:
    """Returns one short text for each change of a run."""
    texts = []
    for change in changes:
        if change["key"] == run:
            record = change["execution"]
            ((kind, snapshot),) = [(name, it) for name, it in record.items() if name != "timestamp"]
            texts.append(f"{kind} {snapshot.get('status', '') or snapshot['id'].get('name', '')}".strip())
    return texts


def read_all(client: Client, position: str, limit: int = 500) -> "tuple[Changes, str]":
    """Returns all changes after a position, page by page, and the last position."""
    changes: Changes = []
    while True:
        page = read_changes(client, position=position, limit=limit)
        changes += page["changes"]
        position = page["position"]
        if not page["has_more"]:
            return changes, position


def test_changes_are_ordered_and_durable(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """07/T-1 to T-9: snapshots after each command, start first and end last, masked, and unchanged after a crash."""
    with Client(fresh_server.start(), loop_thread, "changes") as client:
        with pytest.raises(grpc.RpcError) as refused:
            read_changes(client)
        assert "--changes" in (refused.value.details() or "")
        enable_changes(client)
        wf_spec = deploy(client)
        run = client.run(wf_spec, name="ann", secret="canary").id.id

        def ended() -> "Changes | None":
            changes = read_all(client, "oldest")[0]
            return changes if of_run(changes, run)[-1:] == ["wfRun COMPLETED"] else None

        changes = eventually(ended, "the end is told")
        of_this_run = of_run(changes, run)
        assert of_this_run[0] == "wfRun RUNNING"
        assert [word for word in of_this_run if word.startswith("taskRun")] == [
            "taskRun TASK_SCHEDULED",
            "taskRun TASK_RUNNING",
            "taskRun TASK_SUCCESS",
        ]
        assert {word for word in of_this_run if word.startswith("variable")} == {"variable name", "variable secret"}
        assert "canary" not in json.dumps(changes)
        defined = [change["key"] for change in changes if "metadata" in change]
        assert f"WF_SPEC/{wf_spec}/00000/00000" in defined

        half = read_changes(client, position="oldest", limit=1)
        assert half["has_more"]
        fresh_server.kill()
        fresh_server.start()
        eventually(client.is_reached, "the server is back")
        remaining, end = read_all(client, half["position"], limit=2)
        assert half["changes"] + remaining == read_all(client, "oldest")[0]
        assert of_run(half["changes"] + remaining, run) == of_this_run
        assert read_all(client, end) == ([], end)
        for position in ("yesterday", "1.2.3.4.5.6.7.8.9", "-1"):
            with pytest.raises(grpc.RpcError) as refused:
                read_changes(client, position=position)
            assert refused.value.code() is grpc.StatusCode.INVALID_ARGUMENT


class Receiver:
    """An HTTP server for webhooks: responds with the codes that the test sets and stores all messages."""

    def __init__(self) -> None:
        self.answers: list[int] = []
        self.taken: list[tuple[dict[str, str], bytes]] = []
        self.refused = 0
        self.bytes_max = 1 << 30
        self.is_slow_once = False
        self.unanswered = b""


@contextmanager
def receiver() -> "Iterator[tuple[Receiver, str]]":
    """Yields the receiver and its URL."""
    received = Receiver()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if received.is_slow_once:
                received.is_slow_once, received.unanswered = False, body
                with suppress(ConnectionError):
                    self.rfile.read(1)  # returns when the sender gives up
                return
            code = received.answers.pop(0) if received.answers else 204 if len(body) <= received.bytes_max else 413
            if code == 204:
                received.taken.append((dict(self.headers), body))
            else:
                received.refused += 1
            self.send_response(code)
            self.send_header("Location", "/elsewhere")
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_: object) -> None:
            """Suppresses the log."""

    server = HTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield received, f"http://127.0.0.1:{server.server_port}/changes?of=all"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def test_a_webhook_gets_everything(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """Signed and in order; rejected messages are sent again, also after a crash; redirects are not followed."""
    with Client(fresh_server.start(), loop_thread, "hook") as client, receiver() as (received, url):
        enable_changes(client)
        wf_spec = deploy(client)
        received.answers = [500, 302]
        request = {"name": "shop", "url": url, "signature": "hex"}
        secret = ask(client, "PutWebhook", request)["secret"]
        first = client.run(wf_spec, name="ann").id.id

        def changes() -> Changes:
            return [change for _, body in received.taken for change in json.loads(body)["changes"]]

        def has_end(run: str) -> bool:
            return "wfRun COMPLETED" in of_run(changes(), run)

        eventually(lambda: has_end(first), "the first run is delivered")
        assert received.refused == 2
        fresh_server.kill()
        fresh_server.start()
        eventually(client.is_reached, "the server is back")
        # Workers of the published client end with their server.
        client.serve(client.name("greet"), greet)
        second = client.run(wf_spec, name="bob").id.id
        eventually(lambda: has_end(second), "the second run is delivered")
        assert of_run(changes(), second) == of_run(read_all(client, "oldest")[0], second)
        for headers, body in received.taken:
            signed = f"{headers['Webhook-Timestamp']}.".encode() + body
            expected = hmac.new(secret.encode(), signed, hashlib.sha256).hexdigest()
            assert headers["Webhook-Signature"] == f"v1={expected}"
        (listed,) = ask(client, "ListWebhooks", {})["webhooks"]
        place = url.partition("changes")[0]
        # Path and query may contain credentials, so the server does not show them.
        assert (listed["name"], listed["url"], listed["failures"]) == ("shop", f"{place}*****", 0)
        assert "secret" not in listed
        request = {"name": "shop"}
        ask(client, "DeleteWebhook", request)
        assert not ask(client, "ListWebhooks", {}).get("webhooks")


@pytest.mark.slow
def test_a_receiver_that_limits_the_size_of_messages(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """Messages become smaller until they fit, and grow again later. An error names a change that never fits."""
    with Client(fresh_server.start(), loop_thread, "hook") as client, receiver() as (received, url):
        enable_changes(client)
        received.answers, received.bytes_max = [500], 4000
        request = {"name": "shop", "url": url}
        ask(client, "PutWebhook", request)
        wf_spec = deploy(client)
        runs = [client.run(wf_spec, name="ann").id.id for _ in range(20)]

        def changes() -> Changes:
            return [change for _, body in received.taken for change in json.loads(body)["changes"]]

        eventually(lambda: all("wfRun COMPLETED" in of_run(changes(), run) for run in runs), "all are delivered")
        expected, _ = read_all(client, "oldest")
        assert [of_run(changes(), run) for run in runs] == [of_run(expected, run) for run in runs]
        assert max(len(body) for _, body in received.taken) <= 4000

        large = client.run(wf_spec, name="x" * 5000).id.id

        def problem() -> str:
            (listed,) = ask(client, "ListWebhooks", {})["webhooks"]
            return str(listed.get("error", ""))

        eventually(lambda: re.search(f"a single change: [a-z_]+ of {large}", problem()), "the error names the change")
        received.bytes_max = 1 << 30
        eventually(lambda: "wfRun COMPLETED" in of_run(changes(), large), "the large change is delivered")

        def sizes() -> list[int]:
            return [len(json.loads(body)["changes"]) for _, body in received.taken]

        before = sizes()
        received.answers = [500] * 100  # the next changes wait until all runs have ended
        for _ in range(20):
            client.run(wf_spec, name="bob")
        received.answers = []
        eventually(lambda: max(sizes()[len(before) :], default=0) > max(before), "the messages are larger again")


@pytest.mark.slow
def test_a_receiver_that_is_too_slow_for_a_message(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """It gets the same changes again, in smaller messages."""
    with Client(fresh_server.start(), loop_thread, "hook") as client, receiver() as (received, url):
        enable_changes(client)
        run = client.run(deploy(client), name="ann").id.id
        eventually(lambda: "wfRun COMPLETED" in of_run(read_all(client, "oldest")[0], run), "the feed has the run")
        received.is_slow_once = True
        request = {"name": "shop", "url": url, "position": "oldest"}
        ask(client, "PutWebhook", request)
        _, body = eventually(lambda: received.taken, "a message is delivered", seconds=60)[0]
    first, second = json.loads(received.unanswered)["changes"], json.loads(body)["changes"]
    assert 0 < len(second) < len(first)
    assert second == first[: len(second)]


def test_long_values_are_shortened(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """01/SIZ-7: a receiver gets no larger changes than a server with the limit of one megabyte sends."""
    with Client(fresh_server.start(), loop_thread, "changes") as client:
        enable_changes(client)
        run = client.run(deploy(client), name="x" * 3_000_000).id.id

        def ended() -> "Changes | None":
            changes = read_all(client, "oldest", limit=1)[0]
            return changes if "wfRun COMPLETED" in of_run(changes, run) else None

        changes = eventually(ended, "the feed has the end of the run")
    assert max(len(json.dumps(change)) for change in changes) < 1_047_000
    variables = [it["execution"]["variable"] for it in changes if "variable" in it.get("execution", {})]
    texts = {variable["id"]["name"]: variable["value"].get("str", "") for variable in variables}
    assert "of 3000000 bytes were cut out here" in texts["name"]
