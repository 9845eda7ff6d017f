"""The parts of a run description that only runs with activations have.

`step_context` reads the facts that the server adds to their steps, and `branches` arranges their threads.
"""
