"""Continues a failed run: retries its failed step, skips it, or supplies its result.

    plan = planning.plan(call, id, planning.Options(skip="origin"))
    outcome = execution.execute(call, plan)

* `planning` has the options, and decides which thread of which run a rescue names, or why it is refused.
* `skipped_steps` says beforehand which steps a skip leaves out.
* `execution` sends the request, and what follows it: the rescues of further children, replays and migrations.
* `requests` reads the server's `RescuePlan`, and builds the messages.

A bulk repair has the same plans, but sends them as commands (`_server/jobs/rescues.py`). The server's half is
`rust/lh_machine/src/operations/rescue/`.
"""
