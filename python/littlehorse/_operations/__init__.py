"""Plans and executes the operations with which people change runs, schedules and queues (decision 136).

The client, `lh`, the HTTP API, the dashboard, the assistant tools and bulk repairs only parse and print. What an
operation decides is written here once, and a released difference between two interfaces is a named option.

* `rescue/` continues a failed run, `rerun/` starts a new one from a step, and `migrate/` moves a run to another
  version. `replays` waits for the worker that checks new code for the first two.
* `correct/` replaces a variable, `cancel` ends a run, `stop` stops and resumes it, and `delete` deletes it.
* `events` addresses events, `forms` assigns and answers user tasks, and `repairs` applies an operation to many runs.
* `schedules` changes schedules, `queues` pauses, purges and retries tasks, and `holds` places and lifts legal holds.

A *plan* only reads, and `execute` writes. Where the request of an RPC has all the choices, it serves as the options.
Each function gets a `Call`, returns data and prints nothing. It raises `OperationRefused`, or the server's gRPC error.
"""
