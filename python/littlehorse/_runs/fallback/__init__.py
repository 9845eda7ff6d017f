"""Recovers facts from generated names and from messages, for old runs, and for other servers and SDKs.

No other module may do that (tests/tidy/test_facts.py). `names` reads the names of nodes, threads and variables,
`messages` and `tracebacks` the texts of failures, `outcomes` the steps of a run without a stored outcome, and
`refusals` the texts of refusals without a reason.
"""
