"""Frees the space of deleted records and obsolete tables while the disk is nearly full."""

from __future__ import annotations

import logging
from collections.abc import Iterable

from littlehorse.server.monitoring.metric_samples import MetricSamples
from littlehorse.shard.store import Store

logger = logging.getLogger(__name__)

INTERVAL_SECONDS = 3.0
REFUSING_LEVEL = 2
"""Value of `lh_disk_space` from which the server refuses new runs."""


def reclaim_space(samples: MetricSamples, stores: Iterable[Store]) -> float:
    """Executes a step of the job; returns the seconds to pause."""
    for store in stores if samples.total("lh_disk_space") >= REFUSING_LEVEL else ():
        try:
            store.reclaim_space()
        except OSError as error:
            # The server reports the full disk already, and the next step tries again.
            logger.debug("no space can be reclaimed yet: %s", error)
    return INTERVAL_SECONDS
