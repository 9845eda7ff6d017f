"""Holds the times, sizes and switches of workers.

Each is read when it is used, so programs and tests may change it, as in `littlehorse.worker.USE_SESSION = False`.
"""

HEARTBEAT_INTERVAL_SECONDS: float = 60
"""Time between two registrations of a worker."""

REPORT_TASK_RETRIES_INTERVAL_SECONDS: float = 2
"""Delay between two attempts to send a report."""

REPORT_TASK_FAIL_RETRIES: int = 15
"""Maximum number of attempts to send a report. Those during an outage of one of our servers do not count."""

REPORT_MAX_BYTES: int = 4 * 1024 * 1024
"""Maximum size of a message that servers accept. A larger result is an error of its task."""

ERROR_MAX_BYTES: int = 16 * 1024
"""Maximum size of a reported error text, reduced from the seventh attempt on, because all attempts share one record."""

LOG_MAX_BYTES: int = 64 * 1024
"""Maximum size of a task's reported log output; see ERROR_MAX_BYTES."""

POLL_TASK_INTERVAL_SECONDS: float = 5
"""Delay until the next poll after a response without a task."""

GRPC_UNARY_CALL_TIMEOUT_SECONDS: float = 30
"""Deadline of unary calls."""

FAILOVER_SECONDS: float = 2
"""Time without a response after which a report, a read or a registration is sent to another server as well."""

RECONNECT_MIN_SECONDS: float = 0.1
"""Delay before the first attempt to reopen a broken stream or to repeat a failed heartbeat; it doubles each time."""

RECONNECT_MAX_SECONDS: float = 5
"""Maximum delay between two attempts to open a stream."""

HALF_CLOSE_GRACE_SECONDS: float = 1
"""Time for pending claims to be delivered after a worker has stopped polling, if the server leaves the stream open."""

DRAIN_TIMEOUT_SECONDS: float = 30
"""Time for running tasks to end and be reported after the worker was stopped."""

HAND_BACK_SECONDS: float = 2
"""Time for the reports of tasks that did not end while draining, once their functions have stopped."""

DELIVERY_SECONDS: float = 300
"""Further time for which a worker that stops waits for a server, if it has reports of tasks. It covers a reboot."""

DECLINE_SECONDS = 10.0
"""Time for which a worker is not offered tasks like one that it has declined. Rights and signatures can change."""

HAND_BACKS_MAX: int = 10
"""Number of times that workers hand a task back. After that its attempts fail, so that operators see the problem."""

BLOCKED_LOOP_SECONDS: float = 1
"""How long a task may block the event loop before a warning is logged."""

STUCK_FUNCTION_SECONDS: float = 10
"""How long a function may continue after the end of its attempt, to clean up, before its worker is unhealthy."""

ACTIVATION_SECONDS: float = 55
"""How long the code of a workflow may run without waiting before it is interrupted. It times out after 60 s."""

INTERRUPTION_MARGIN_SECONDS: float = 2
"""How long before the timeout of its attempt that code is interrupted at the latest, so that its report is in time."""

ABANDONED_ACTIVATION_SECONDS: float = 2
"""How long that code may continue after its attempt was cancelled."""

LOAD_CHECK_SECONDS: float = 5
"""Interval at which `Workers` checks whether the concurrency of a function holds its tasks back."""

TASK_DEF_WAIT_SECONDS: float = 5
"""How long a starting worker waits until its TaskDef is registered."""

TASK_DEF_RETRY_SECONDS: float = 0.25
"""Delay between two checks whether the TaskDef is registered."""

CHECKPOINT_RETRY_SECONDS: float = 0.2
"""Delay before a checkpoint is sent or read again while no server is available."""

WATCH_INTERVAL_SECONDS: float = 0.2
"""Interval of checks for attempts that are not watched yet. The server is asked about those that take longer."""

WATCH_MAX_SECONDS: int = 20
"""Time that a call which watches an attempt waits for a reason to cancel it."""

WATCH_RESPONSE_SECONDS: float = 5
"""Additional time for the response to such a call. Without one, another server is asked."""

WATCH_RETRY_MAX_SECONDS: float = 1
"""Maximum delay before such a call is repeated after an error, or while a function continues in a stopped run."""

FIRST_LEASE_SECONDS: float = 0.4
"""Minimum time for the first such call, before an attempt is cancelled by the estimate of its lease."""

LATE_START_SECONDS: float = 0.5
"""Age from which an attempt begins only after a server has confirmed it: it may have timed out or been stopped."""

LEASE_MARGIN_SECONDS: float = 0.2
"""How long before its timeout an attempt is cancelled, so that it has stopped when the next one starts."""

SESSION_TIMEOUT_SECONDS: float = 15
"""Default heartbeat timeout of `Workers`: the time in which a worker must return after losing its connection."""

SESSION_MARGIN_SECONDS: float = 0.5
"""How long before its heartbeat timeout an attempt is cancelled."""

SESSION_HEARTBEAT_SECONDS: float = 0.5
"""Time between two heartbeats of a session, and between two attempts to send one in a call of its own."""

SESSION_PING_SECONDS: float = 1
"""Time between two pings, with which the event loop shows that it could begin tasks and tests the connection."""

SESSION_OPEN_SECONDS: float = 5
"""Time in which a server must accept a session."""

SESSION_RETRY_SECONDS: float = 1
"""Delay before the last attempt to open a session with a server that responds to other calls."""

PREFETCH_TASKS: int = 56
"""Additional tasks that a worker with the default concurrency polls for while its tasks are very short; 0 = none."""

PREFETCH_TASK_SECONDS: float = 0.002
"""Average duration below which tasks count as very short: about the round trip of a report and a poll."""

PREFETCH_RATE_MIN: float = 40
"""Tasks per second from which a function polls in advance. It is low, because all functions share one processor."""

PREFETCH_TIMEOUT_MIN: float = 25
"""Timeout of its tasks from which a worker polls in advance, in seconds. Their wait in the worker counts towards it."""

PREFETCH_WAIT_SECONDS: float = 0.5
"""Time after which a task that was polled in advance, and has not begun, is handed back."""

PREFETCH_PAUSE_SECONDS: float = 60
"""Time for which a function does not poll in advance after an attempt that no retry would follow."""

PROGRESS_INTERVAL_SECONDS: float = 0.02
"""Delay between two messages with progress. What tasks report meanwhile is sent together."""

PROGRESS_RETRY_SECONDS: float = 0.2
"""Delay before progress is sent again while no server is available."""

PROGRESS_TIMEOUT_SECONDS: float = 10
"""Deadline of a message with progress."""

PROGRESS_FLUSH_SECONDS: float = 1
"""How long the report of a task waits until its progress is sent."""

PROGRESS_MESSAGE_MAX_BYTES: int = 60 * 1024
"""Maximum size of a reported value. Servers accept messages of 64 KiB."""

PROGRESS_QUEUE_MAX_BYTES: int = 1024 * 1024
"""Maximum size of the progress that waits to be sent. The oldest messages are dropped beyond it."""

USE_SESSION: bool = True
"""Whether workers use a session where the server offers one. Without it, attempts have no heartbeat timeout."""

USE_EARLY_ACTIVATIONS: bool = True
"""Whether a worker that serves the workflow of a task executes the next activation before it reports the task."""

PREVIEW_SECONDS: float = 1
"""Maximum duration of a task that gets an early activation. After a longer one, its run has more likely changed."""

EARLY_WAIT_SECONDS: float = 0.25
"""How long its report waits for the activation."""

USE_AFFINITY: bool = True
"""Whether a worker on Linux wakes the thread of its activations on the processor of its event loop."""

USE_EXTENSION: bool = True
"""Whether workers and clients use the extension, if it is installed: for their calls, and to encode rows."""
