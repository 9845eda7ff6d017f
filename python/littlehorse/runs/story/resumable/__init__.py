"""The parts of a story that only runs with activations have.

`step_context` reads the facts that the server adds to their steps, and `branches` arranges their threads.
"""
