"""The durations of a row, in seconds."""

import os

TASK_SECONDS = int(os.environ["CONFORMANCE_TASK_SECONDS"])
TIMER_SECONDS = int(os.environ["CONFORMANCE_TIMER_SECONDS"])
