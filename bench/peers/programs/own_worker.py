"""What `lh work` serves for `own_app.py`."""

from bench.peers.programs.load import show_log_lines
from bench.peers.programs.own_app import chain
from bench.peers.programs.own_workflows import agent, batch, checkout, fan_out

__all__ = ["agent", "batch", "chain", "checkout", "fan_out"]

show_log_lines()
