"""The whole way of a notification: from a run on a real server to the receiver of a webhook."""

from __future__ import annotations

import grpc
import pytest
from standardwebhooks import Webhook

from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import Limit
from littlehorse._connection.admin.client import AdminClient
from littlehorse.model import ERROR, PutExternalEventDefRequest
from littlehorse.testing import Server
from littlehorse.workflow import WorkflowThread
from tests.server.notifications.receiver import endpoint, receiver
from tests.support.driver import Client, EventLoopThread, eventually


def hold_back_a_task(client: Client) -> None:
    """Lets a task wait for the next period of its limit. Its worker is idle meanwhile, which is no problem."""

    async def mail() -> None:
        """Takes no time."""

    task = client.work("mail", mail)
    with grpc.insecure_channel(client.address) as channel:
        AdminClient(channel).call("PutLimit", Limit(name="daily", task=task, starts=1, period_ms=86_400_000), 30)
    workflow = client.deploy("mailing", lambda thread: thread.execute(task) and None)
    client.run(workflow)
    client.start(workflow)


@pytest.mark.slow
def test_problems_reach_a_webhook(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    """A new cause of failures, tasks without a worker, and an unusually long wait: one message for each."""
    loop_thread = EventLoopThread()
    with Server() as server, receiver() as (url, messages):
        for name, value in server.settings.items():
            monkeypatch.setenv(name, value)
        with Client(server.address, loop_thread, "notify") as client:
            assert main(["notifications", "put", "on-call", url, "--dashboard", "https://lh.example.com/"]) == 0
            eventually(lambda: messages, "the first message shows that the channel works")

            def titles() -> list[str]:
                return [problem["title"] for message in messages for problem in message["problems"]]

            async def fail() -> None:
                raise ValueError("the bank is closed")

            failing = client.work("charge", fail)
            paying = client.deploy("pay", lambda thread: thread.execute(failing) and None)
            for _ in range(3):
                client.run(paying, ERROR)
            [message] = eventually(lambda: messages[1:], "the failure is reported")
            [problem] = message["problems"]
            assert problem["title"].startswith(f"{failing} in {paying} fails")
            assert "the bank is closed" in message["text"]
            assert "after version 0.0" in message["text"]
            assert problem["url"].startswith(f"https://lh.example.com/#/runs?workflow={paying}&status=ERROR&step=")

            event = client.name("parcel")
            client.stub.PutExternalEventDef(PutExternalEventDefRequest(name=event))

            def wait_for_parcel(thread: WorkflowThread) -> None:
                is_express = thread.declare_bool("express")
                thread.do_if(is_express.is_equal_to(False), lambda body: body.wait_for_event(event) and None)

            waiting = client.deploy("wait", wait_for_parcel)
            for _ in range(10):
                client.run(waiting, express=True)
            run = client.start(waiting, express=False).id.id
            hold_back_a_task(client)
            unserved = client.register("ship", fail)
            client.start(client.deploy("send", lambda thread: thread.execute(unserved) and None))

            server.skip(minutes=15)

            def are_reported() -> bool:
                # A problem must last for a minute.
                server.skip(seconds=1)
                return len(titles()) >= 3

            eventually(are_reported, "the two other problems are reported", 60)
            assert sorted(titles()[1:]) == [
                f"No worker takes the tasks of {unserved}",
                next(title for title in titles() if run in title),
            ]
            capsys.readouterr()
            assert main(["notifications", "list"]) == 0
            assert "on-call" in capsys.readouterr().out
            assert main(["notifications", "delete", "on-call"]) == 0
    loop_thread.close()


def test_a_trial_message_shows_the_answer(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    """It has the format of the channel, which stays when other settings change, and the printed secret signs it."""
    with Server() as server, endpoint() as chat:
        for name, value in server.settings.items():
            monkeypatch.setenv(name, value)
        assert main(["notifications", "put", "chat", chat.url, "--format", "discord"]) == 0
        secret = capsys.readouterr().out.split()[-1]
        eventually(
            lambda: main(["notifications", "list"]) == 0 and " 1 " in capsys.readouterr().out, "the first message"
        )
        assert main(["notifications", "put", "chat", chat.url, "--quiet", "00:00-23:59"]) == 0
        assert "first message" not in capsys.readouterr().out
        assert main(["notifications", "test", "chat"]) == 0
        _, headers, body = chat.requests[-1]
        assert "trial message" in Webhook(secret).verify(body, headers)["content"]
        chat.answers = [(403, {})]
        assert main(["notifications", "test", "chat"]) != 0
        assert "answered 403: invalid_token." in capsys.readouterr().err
        assert main(["notifications", "test", "unknown"]) != 0
        assert "Couldn't find" in capsys.readouterr().err
