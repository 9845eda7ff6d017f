"""The notification about queues agrees with the pages."""

from collections.abc import Iterator

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client
from littlehorse.testing import Server, until
from tests.server.notifications.receiver import receiver
from tests.support.driver import DEADLINE_SECONDS
from tests.web.dashboard.figures.conftest import Pages
from tests.web.dashboard.figures.test_queues import charge, send_letter, send_parcel, unserved


@pytest.fixture
def lh_server() -> Iterator[Server]:
    """A new server, because the shared one keeps the channels, problems and metrics of earlier tests."""
    with Server() as server, server.redirect_clients():
        yield server


def test_the_notification_names_the_queues_of_the_pages(lh_server: Server, pages: Pages, client: Client) -> None:
    """08/E-8283: a minute later. A task that waits for a shared limit is not among them."""
    lh_server.skip(seconds=60 - lh_server.now().second)
    with lh_server.workers(charge):  # a start in this minute does not use up a limit that only counts running tasks
        client.run_task(charge).wait(DEADLINE_SECONDS)
    with lh_server.workers(send_letter, send_parcel), receiver() as (url, messages), receiver() as (other_url, _):
        client.run_task(send_letter).wait(DEADLINE_SECONDS)
        client.run_task(send_parcel)
        client.run_task(charge)
        lh_server.skip(seconds=15)
        assert unserved(pages) == ["charge"]
        assert main(["notifications", "put", "on-call", url]) == 0
        until(lambda: messages, seconds=DEADLINE_SECONDS)
        lh_server.skip(seconds=60)
        # A new channel begins the next search at once.
        assert main(["notifications", "put", "other", other_url]) == 0
        until(lambda: messages[1:], seconds=DEADLINE_SECONDS)
        titles = [[problem["title"] for problem in message["problems"]] for message in messages]
        assert titles == [[], ["No worker takes the tasks of charge"]]
        assert "has waited for 1 min" in messages[1]["text"]
