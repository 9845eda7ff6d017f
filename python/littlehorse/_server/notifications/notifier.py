"""Sends each new problem once to every notification channel that selects it."""

from __future__ import annotations

import time
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from littlehorse._process.loggers import logger_of
from littlehorse._server.definitions import Kind
from littlehorse._server.delivery.errors import DeliveryRejected
from littlehorse._server.delivery.retry_loop import ERROR_LENGTH_MAX, Backoff, Key, RetryLoop
from littlehorse._server.delivery.signature import message_id
from littlehorse._server.errors import RpcError
from littlehorse._server.notifications.channel import NotificationChannel, recipients, reported_key
from littlehorse._server.notifications.deferred import DeferredMail, DeferredMails
from littlehorse._server.notifications.message import PROBLEMS_MAX, Message, compose, compose_resolution
from littlehorse._server.notifications.problem import IncompleteSearch, Problem, Topic
from littlehorse._server.notifications.problems import deployment_before, find_problems
from littlehorse._server.services import Services

logger = logger_of(__name__)

# Interval of the search for problems. A search that takes long is followed by a pause of `COST_FACTOR` times as long.
SEARCH_SECONDS = 10.0
COST_FACTOR = 10
# Long waits change slowly, and their search reads the runs of all workflows.
WAITS_SECONDS = 30.0
# Interval of the check for finished deliveries.
DELIVERY_SECONDS = 0.2
# A problem of queues, waits, forms or servers must exist for this time, so that a restart causes no message.
PERSISTENCE_MS = 60_000
# An alert is resolved after this time without its problem, so that a flapping problem stays one incident.
RESOLUTION_MS = 5 * 60_000
# A channel that keeps failing is a problem of the server after about an hour.
BACKOFF = Backoff(first_ms=10_000, max_ms=600_000)


class _ProblemId(NamedTuple):
    """The identity of a problem among those of all tenants."""

    tenant: str
    topic: str
    key: str


class Notifier:
    """Notifies the channels of all tenants; `step` is for a `JobThread`."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._loop = RetryLoop(
            services, Kind.NOTIFICATION_CHANNEL, NotificationChannel, "notification channel", BACKOFF
        )
        # When each present problem was found first.
        self._found_ms: dict[_ProblemId, int] = {}
        # Since when the problem of each open alert is certainly absent, and the alerts that can be resolved.
        self._absent_ms: dict[_ProblemId, int] = {}
        self._ended: set[_ProblemId] = set()
        self._deferred = DeferredMails(BACKOFF)
        self._present: dict[str, list[Problem]] = {}
        self._next_search = 0.0
        # When each channel was found first, in ns. It distinguishes the first messages of channels that reuse a name.
        self._found_channels: dict[Key, int] = {}
        # By tenant: the long waits, and when they are searched again.
        self._waits: dict[str, tuple[float, list[Problem]]] = {}
        # Why the problems of a topic could not be read.
        self._errors: dict[tuple[str, Topic], str] = {}

    @property
    def problems(self) -> list[str]:
        """Channels that fail repeatedly, for `littlehorse._server.monitoring.server_status`."""
        return self._loop.problems

    def step(self) -> float | None:
        """Records finished deliveries, searches for problems if it is time, and sends new ones. Returns the seconds to
        pause, None if there is no channel."""
        channels = self._loop.refresh()
        self._deferred.retain(channels)
        if not channels:
            self._present, self._found_ms, self._found_channels, self._absent_ms = {}, {}, {}, {}
            return None
        # The first message of a new channel is sent at once.
        if time.monotonic() >= self._next_search or channels.keys() != self._found_channels.keys():
            self._search(channels)
        for key in self._loop.due():
            has_changed = channels[key].refresh(self._present.get(key[0], []))
            # If a message is sent, the channel is stored with its outcome anyway.
            if not self._send_next(key, channels[key]) and has_changed:
                self._loop.save(key)
        if self._loop.is_sending:
            return DELIVERY_SECONDS
        return min(SEARCH_SECONDS, max(DELIVERY_SECONDS, self._next_search - time.monotonic()))

    def _search(self, channels: dict[Key, NotificationChannel]) -> None:
        """Finds the present problems of each tenant with a channel."""
        start = time.monotonic()
        now_ms = self._services.clock_ms()
        found_ms: dict[_ProblemId, int] = {}
        complete: set[tuple[str, str]] = set()
        for tenant in {tenant for tenant, _ in channels}:
            topics = {topic for key, it in channels.items() if key[0] == tenant for topic in it.selected_topics}
            present = []
            results = {topic: self._find(tenant, topic) for topic in topics}
            complete |= {(tenant, topic) for topic, (_, is_complete) in results.items() if is_complete}
            # A search that has failed does not show that a problem has ended.
            unknown = {(tenant, topic) for topic in topics} - complete
            found_ms |= {it: since_ms for it, since_ms in self._found_ms.items() if (it.tenant, it.topic) in unknown}
            for problem in (problem for found, _ in results.values() for problem in found):
                key = _ProblemId(tenant, problem.topic, problem.key)
                found_ms[key] = self._found_ms.get(key, now_ms)
                if problem.topic in (Topic.FAILURES, Topic.SCHEDULES) or now_ms - found_ms[key] >= PERSISTENCE_MS:
                    present.append(problem)
            self._present[tenant] = present
        self._found_ms = found_ms
        alerts = {_ProblemId(key[0], *alert) for key, channel in channels.items() for alert in channel.alerts()}
        absent = (it for it in alerts - found_ms.keys() if (it.tenant, it.topic) in complete)
        self._absent_ms = {it: self._absent_ms.get(it, now_ms) for it in absent}
        self._ended = {it for it, since_ms in self._absent_ms.items() if now_ms - since_ms >= RESOLUTION_MS}
        self._found_channels = {key: self._found_channels.get(key, time.time_ns()) for key in channels}
        cost = time.monotonic() - start
        self._next_search = time.monotonic() + max(SEARCH_SECONDS, COST_FACTOR * cost)

    def _find(self, tenant: str, topic: Topic) -> tuple[list[Problem], bool]:
        """Returns the problems of a topic, and whether the list is complete.

        Errors, which a silent server may cause, are only logged, so that the other topics are still searched.
        """
        if topic is Topic.WAITS and tenant in self._waits and time.monotonic() < self._waits[tenant][0]:
            return self._waits[tenant][1], True
        found = []
        try:
            for problem in find_problems(self._services, tenant, topic):
                found.append(problem)
        except IncompleteSearch:
            return found, False
        except (RpcError, OSError) as error:
            if self._errors.get((tenant, topic)) != str(error):
                logger.warning("cannot search for new problems (%s of tenant %s): %s", topic, tenant, error)
            self._errors[tenant, topic] = str(error)
            return [], False
        self._errors.pop((tenant, topic), None)
        if topic is Topic.WAITS:
            self._waits[tenant] = time.monotonic() + WAITS_SECONDS, found
        return found, True

    def _send_next(self, key: Key, channel: NotificationChannel) -> bool:
        """Starts to send the most urgent message of a channel, unless it is quiet. Returns whether there is one."""
        now_ms = self._services.clock_ms()
        # The first message shows that the channel works, so it does not wait.
        is_first = channel.sent == 0
        if channel.is_quiet(now_ms) and not is_first:
            return False
        if (new := channel.new_problems(self._present.get(key[0], []))) or is_first:
            self._send_new(key, channel, new)
        elif ended := [it for it in channel.alerts() if _ProblemId(key[0], *it) in self._ended][:PROBLEMS_MAX]:
            id = message_id(key, channel.target, channel.last_sent_ms, ended)
            message = compose_resolution(id, key[0], ended, channel.dashboard)
            self._loop.start(key, partial(send_message, channel, message, []), partial(channel.on_resolved, ended))
        elif mail := self._deferred.take_due(key, channel.target, now_ms):
            self._send_deferred(key, channel, mail)
        else:
            return False
        return True

    def _send_new(self, key: Key, channel: NotificationChannel, new: list[Problem]) -> None:
        tenant, clock_ms = key[0], self._services.clock_ms
        described = [replace(problem, after=deployment_before(self._services, tenant, problem)) for problem in new]
        causes = sorted(reported_key(problem) for problem in new)
        id = message_id(key, channel.target, channel.last_sent_ms or self._found_channels[key], channel.sent, causes)
        message = compose(id, tenant, described, channel.dashboard, channel.time_zone)
        pending = [] if channel.is_webhook else recipients(channel.target)

        def on_accepted() -> None:
            channel.on_sent(new, clock_ms())
            self._deferred.on_attempt(key, DeferredMail(channel.target, message, pending), clock_ms())

        self._loop.start(key, partial(send_message, channel, message, pending), on_accepted)

    def _send_deferred(self, key: Key, channel: NotificationChannel, mail: DeferredMail) -> None:
        def on_attempt() -> None:
            self._deferred.on_attempt(key, mail, self._services.clock_ms())

        def on_rejected(error: DeliveryRejected) -> None:
            """Shows the reason, but does not delay the channel, which works for the other recipients."""
            channel.error = str(error)[:ERROR_LENGTH_MAX]
            on_attempt()

        self._loop.start(key, partial(send_message, channel, mail.message, mail.pending), on_attempt, on_rejected)


def send_message(channel: NotificationChannel, message: Message, pending: list[str] | None) -> str:
    """Calls `littlehorse._server.notifications.delivery.send`."""
    # Imported here, so that the modules for e-mail do not delay the start of the server.
    from littlehorse._server.notifications.delivery import send

    return send(channel, message, pending)
