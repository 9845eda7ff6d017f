"""Prepares the diagram of a resumable WfSpec, whose one ThreadSpec has neither decisions nor branches.

`outline` gives the workflow a ThreadSpec for each place that starts a branch, which `statements` finds in the source.
`threads` then presents a run as if it had executed those.
"""
