"""Moves runs to another version of their workflow.

`planning` pairs the steps of two versions, with `step_matcher` and, for Python workflows, `python/`. `stored_plans`
stores these plans under the `names` that the server also derives, and applies them to runs. The server's half is
`rust/lh_machine/src/operations/migrate/`.
"""
