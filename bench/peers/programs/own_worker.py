"""What `lh work` serves for `own_app.py`."""

import littlehorse.worker.settings as settings
from bench.peers.programs import variant
from bench.peers.programs.load import show_log_lines
from bench.peers.programs.own_app import chain
from bench.peers.programs.own_workflows import agent, batch, checkout, fan_out, ingest

__all__ = ["agent", "batch", "chain", "checkout", "fan_out", "ingest"]

show_log_lines()
if variant.IS_UNPREFETCHED:
    settings.PREFETCH_TASKS = 0
