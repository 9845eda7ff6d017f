"""Creates the threads of the server's durable jobs."""

from __future__ import annotations

from collections.abc import Callable

from littlehorse._server.cluster.resharding.slot_mover import SlotMover
from littlehorse._server.job_thread import JobThread
from littlehorse._server.jobs.bulk_jobs import BulkJobRunner
from littlehorse._server.jobs.erased_data import ErasedDataRemover
from littlehorse._server.jobs.limit_counter import LimitCounter
from littlehorse._server.jobs.repairs import RepairRunner
from littlehorse._server.jobs.webhooks import WebhookSender
from littlehorse._server.notifications.notifier import Notifier
from littlehorse._server.notifications.people.courier import Courier
from littlehorse._server.services import Services


def create_jobs(
    services: Services,
    webhooks: WebhookSender,
    notifier: Notifier,
    slot_mover: SlotMover,
    erased_data: ErasedDataRemover,
    leads_metadata: Callable[[], bool],
) -> list[JobThread]:
    """Returns one thread per kind of job, not started."""
    return [
        JobThread("bulk-jobs", BulkJobRunner(services).step, leads_metadata),
        JobThread("repairs", RepairRunner(services).step, leads_metadata),
        JobThread("webhooks", webhooks.step, leads_metadata),
        JobThread("notifications", notifier.step, leads_metadata),
        JobThread("people", Courier(services).step, leads_metadata),
        JobThread("slots", slot_mover.step, leads_metadata, is_urgent=True),
        JobThread("limits", LimitCounter(services).step, leads_metadata, is_urgent=True),
        # Each server compacts its own files.
        JobThread("erased-data", erased_data.step, lambda: True),
    ]
