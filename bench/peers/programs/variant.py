"""Reads the variant of the order from the environment, which all processes of a measurement share."""

import os

VARIABLE = "BENCH_ORDER_VARIANT"

CONNECTIONS_VARIABLE = "BENCH_DBOS_CONNECTIONS"

HAS_RICH_MODELS = os.environ.get(VARIABLE) == "rich"
"""Whether the order has the classes of `rich_models.py`."""

HAS_WAITING_TASKS = os.environ.get(VARIABLE) == "waiting"
"""Whether each task of the order waits for WAIT_SECONDS, as for a call to another service."""

HAS_PLAIN_STEPS = os.environ.get(VARIABLE) == "plain"
"""Whether the order has the functions of `plain_steps.py`."""

IS_UNPREFETCHED = os.environ.get(VARIABLE) == "unprefetched"
"""Whether our worker polls only for the tasks that it can begin at once, although they have retries."""

RETRIES = 0 if os.environ.get(VARIABLE) == "unretried" else 3
"""Retries of our tasks. Restate repeats its steps by default, and our workers prefetch only what may be repeated."""

WAIT_SECONDS = 0.05
WAITING_IN_FLIGHT = 256
WAITING_CONCURRENCY = 64
