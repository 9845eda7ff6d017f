"""Sends each new problem once to every notification channel that selects it."""

from __future__ import annotations

import logging
import time
from functools import partial

from littlehorse.server.definitions import Kind
from littlehorse.server.delivery.retry_loop import Backoff, Key, RetryLoop
from littlehorse.server.delivery.signature import message_id
from littlehorse.server.errors import RpcError
from littlehorse.server.notifications.channel import NotificationChannel, reported_key
from littlehorse.server.notifications.message import Message, compose
from littlehorse.server.notifications.problems import (
    Problem,
    ProblemText,
    Topic,
    deployment_before,
    find_problems,
)
from littlehorse.server.services import Services

logger = logging.getLogger(__name__)

# Interval of the search for problems. A search that takes long is followed by a pause of `COST_FACTOR` times as long.
SEARCH_SECONDS = 10.0
COST_FACTOR = 10
# Long waits change slowly, and their search reads the runs of all workflows.
WAITS_SECONDS = 30.0
# Interval of the check for finished deliveries.
DELIVERY_SECONDS = 0.2
# A problem that is no failure must exist for this time, so that a restart of a server or worker causes no message.
PERSISTENCE_MS = 60_000
# A channel that keeps failing is a problem of the server after about an hour.
BACKOFF = Backoff(first_ms=10_000, max_ms=600_000)


class Notifier:
    """Notifies the channels of all tenants; `step` is for a `JobThread`."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._loop = RetryLoop(
            services, Kind.NOTIFICATION_CHANNEL, NotificationChannel, "notification channel", BACKOFF
        )
        # When each present problem was found first, by tenant, topic and key.
        self._found_ms: dict[tuple[str, Topic, str], int] = {}
        self._present: dict[str, list[Problem]] = {}
        self._next_search = 0.0
        # When each channel was found first, in ns. It distinguishes its first message from that of a deleted namesake.
        self._found_channels: dict[Key, int] = {}
        # By tenant: the long waits, and when they are searched again.
        self._waits: dict[str, tuple[float, list[Problem]]] = {}
        # Why the problems of a topic could not be read.
        self._errors: dict[tuple[str, Topic], str] = {}

    @property
    def problems(self) -> list[str]:
        """Channels that fail repeatedly, for `littlehorse.server.monitoring.server_status`."""
        return self._loop.problems

    def step(self) -> float | None:
        """Records finished deliveries, searches for problems if it is time, and sends new ones. Returns the seconds to
        pause, None if there is no channel."""
        channels = self._loop.refresh()
        if not channels:
            self._present, self._found_ms, self._found_channels = {}, {}, {}
            return None
        # The first message of a new channel is sent at once.
        if time.monotonic() >= self._next_search or channels.keys() != self._found_channels.keys():
            self._search(channels)
        for key in self._loop.due():
            self._send_new(key, channels[key])
        if self._loop.is_sending:
            return DELIVERY_SECONDS
        return min(SEARCH_SECONDS, max(DELIVERY_SECONDS, self._next_search - time.monotonic()))

    def _search(self, channels: dict[Key, NotificationChannel]) -> None:
        """Finds the present problems of each tenant with a channel."""
        start = time.monotonic()
        now_ms = self._services.clock_ms()
        found_ms = {}
        for tenant in {tenant for tenant, _ in channels}:
            topics = {topic for key, it in channels.items() if key[0] == tenant for topic in it.selected_topics}
            present = []
            for problem in (problem for topic in topics for problem in self._find(tenant, topic)):
                key = (tenant, problem.topic, problem.key)
                found_ms[key] = self._found_ms.get(key, now_ms)
                if problem.topic is Topic.FAILURES or now_ms - found_ms[key] >= PERSISTENCE_MS:
                    present.append(problem)
            self._present[tenant] = present
        self._found_ms = found_ms
        self._found_channels = {key: self._found_channels.get(key, time.time_ns()) for key in channels}
        cost = time.monotonic() - start
        self._next_search = time.monotonic() + max(SEARCH_SECONDS, COST_FACTOR * cost)

    def _find(self, tenant: str, topic: Topic) -> list[Problem]:
        """Returns the problems of a topic. If they cannot be read, which a silent server may cause, the others can."""
        if topic is Topic.WAITS and tenant in self._waits and time.monotonic() < self._waits[tenant][0]:
            return self._waits[tenant][1]
        try:
            found = list(find_problems(self._services, tenant, [topic]))
        except (RpcError, OSError) as error:
            if self._errors.get((tenant, topic)) != str(error):
                logger.warning("cannot search for new problems (%s of tenant %s): %s", topic, tenant, error)
            self._errors[tenant, topic] = str(error)
            return []
        self._errors.pop((tenant, topic), None)
        if topic is Topic.WAITS:
            self._waits[tenant] = time.monotonic() + WAITS_SECONDS, found
        return found

    def _send_new(self, key: Key, channel: NotificationChannel) -> None:
        """Starts to send the new problems of a channel, unless it is quiet."""
        tenant, clock_ms = key[0], self._services.clock_ms
        present = self._present.get(tenant, [])
        new = channel.new_problems(present)
        is_first = channel.sent == 0
        if not (new or is_first):
            if channel.refresh(present):
                self._loop.save(key)
            return
        # The first message shows that the channel works, so it does not wait.
        if channel.is_quiet(clock_ms()) and not is_first:
            return
        texts = [ProblemText(problem, deployment_before(self._services, tenant, problem)) for problem in new]
        causes = sorted(reported_key(problem) for problem in new)
        id = message_id(key, channel.target, channel.last_sent_ms or self._found_channels[key], channel.sent, causes)
        message = compose(id, tenant, texts, channel.dashboard, channel.time_zone)
        self._loop.start(key, partial(_send, channel, message), lambda: channel.on_sent(new, clock_ms()))


def _send(channel: NotificationChannel, message: Message) -> str:
    # Imported here, so that the modules for e-mail do not delay the start of the server.
    from littlehorse.server.notifications.delivery import send

    return send(channel, message)
