"""Sends the messages that are due to the people of all tenants (06/E-9110, E-9114, E-9116)."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial

from littlehorse._server.definitions import Kind, MetadataChange
from littlehorse._server.delivery.errors import DeliveryRejected
from littlehorse._server.delivery.retry_loop import Key, RetryLoop
from littlehorse._server.delivery.signature import message_id
from littlehorse._server.job_thread import JobRetries
from littlehorse._server.notifications.channel import NotificationChannel, people_channels
from littlehorse._server.notifications.message import zone_named
from littlehorse._server.notifications.notifier import BACKOFF, send_message
from littlehorse._server.notifications.people.letters import LetterWriter
from littlehorse._server.notifications.people.mailbox import Mailbox
from littlehorse._server.notifications.people.readers import Batch, Reader, readers_of
from littlehorse._server.search.inbox.rows import TaskReader
from littlehorse._server.search.people.survey import Survey
from littlehorse._server.search.store_views import open_stores
from littlehorse._server.services import Services

CHECK_SECONDS = 1.0
"""Interval of the check for changes. A check that takes long is followed by a pause of `COST_FACTOR` times as long."""
COST_FACTOR = 50
CHECK_SECONDS_MAX = 10.0
DELIVERIES_MAX = 3
"""Microsoft 365 allows a sender three connections."""


@dataclass(slots=True)
class _Plan:
    """The readers of a survey, and when each of them is looked at next."""

    survey: Survey
    readers: Mapping[str, Reader]
    due_ms: dict[str, int] = field(default_factory=dict)
    next_ms: float = 0
    """No reader is due before this time."""


class Courier:
    """Tells people about their forms and cases; `step` is for a `JobThread`."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._loop = RetryLoop(services, Kind.MAILBOX, Mailbox, "mailbox", BACKOFF)
        self._plans: dict[str, _Plan] = {}
        self._retries = JobRetries()

    def step(self) -> float | None:
        """Records finished deliveries and starts due ones. Returns the seconds to pause, None without a channel."""
        start = time.monotonic()
        channels = people_channels(self._services)
        self._plans = {tenant: plan for tenant, plan in self._plans.items() if tenant in channels}
        for tenant, name in self._loop.record_outcomes():
            if tenant in self._plans:
                self._plans[tenant].due_ms[name], self._plans[tenant].next_ms = 0, 0
        for tenant, channel in channels.items():
            self._retries.run(f"messages to the people of tenant {tenant}", partial(self._serve, tenant, channel))
        if self._loop.is_sending:
            self._loop.wait(CHECK_SECONDS)
            return 0
        return (
            min(CHECK_SECONDS_MAX, max(CHECK_SECONDS, COST_FACTOR * (time.monotonic() - start))) if channels else None
        )

    def _serve(self, tenant: str, channel: NotificationChannel) -> None:
        services = self._services
        survey = services.surveys.of_tenant(services, services.inbox_summaries, tenant)
        plan = self._plans.get(tenant)
        if plan is None or plan.survey is not survey:
            readers = readers_of(survey)
            names = (name for name in readers if channel.route_to(survey.directory.address(name)))
            plan = self._plans[tenant] = _Plan(survey, readers, dict.fromkeys(names, 0))
        now_ms = services.clock_ms()
        if now_ms < plan.next_ms or channel.is_quiet(now_ms):
            return
        for name in [name for name, due_ms in plan.due_ms.items() if due_ms <= now_ms]:
            if len(self._loop.in_flight) >= DELIVERIES_MAX:
                return
            # A reader with a message in flight becomes due again when its outcome is recorded.
            later_ms = None if (tenant, name) in self._loop.in_flight else self._visit((tenant, name), plan, channel)
            del plan.due_ms[name]
            if later_ms is not None:
                plan.due_ms[name] = later_ms
        plan.next_ms = min(plan.due_ms.values(), default=math.inf)

    def _visit(self, key: Key, plan: _Plan, channel: NotificationChannel) -> int | None:
        """Sends a reader's message if it is due. Otherwise returns when to look again, if there is such a time."""
        now_ms, reader = self._services.clock_ms(), plan.readers.get(key[1])
        stored = self._services.definitions.get(Kind.MAILBOX, *key)
        mailbox = Mailbox(key[1]) if stored is None else Mailbox.from_json(stored)
        batch = None if reader is None else reader.next_batch(mailbox, now_ms, zone_named(channel.time_zone))
        if reader is None or batch is None:
            return None
        if (due_ms := max(batch.time_ms, mailbox.next_ms)) > now_ms:
            return due_ms
        if stored is None:
            change: MetadataChange[None] = MetadataChange(None)
            change.put(self._services.definitions.key(Kind.MAILBOX, *key), mailbox.to_json(), None)
            self._services.definitions.write(change, is_delivered=lambda: True)
        self._send(key, plan.survey, reader, batch, channel)
        return None

    def _send(self, key: Key, survey: Survey, reader: Reader, batch: Batch, channel: NotificationChannel) -> None:
        services, (tenant, name) = self._services, key
        route = channel.route_to(survey.directory.address(name))
        mailbox = self._loop.load(key)
        if route is None or mailbox is None:
            return
        with open_stores(services, is_exact=True, without=services.stopped_shards()) as views:
            writer = LetterWriter(name, route, TaskReader(services, tenant, views), survey.directory)
            notices = writer.still_true(batch.notices, services.inbox_summaries)
            keys = sorted(notice.key for notice in notices)
            id = message_id(key, mailbox.sent, mailbox.last_sent_ms, keys)
            message = writer.write(id, batch._replace(notices=notices))
        if message is None:
            return

        def on_accepted() -> None:
            now_ms = services.clock_ms()
            mailbox.on_sent(keys, reader.notices(mailbox.floor_ms), now_ms, is_complete=survey.is_complete)
            if batch.is_summary:
                mailbox.last_summary_ms = now_ms

        # An address can be replaced without a change of the mailbox, so no refusal is final.
        self._loop.start(
            key,
            partial(send_message, route, message, None),
            on_accepted,
            lambda error: DeliveryRejected(str(error), error.retry_after_ms),
        )
