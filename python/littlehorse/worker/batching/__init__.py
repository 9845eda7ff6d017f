"""Lets the attempts that end together share the cost of their activations and reports (decision 062).

* `batch.py` collects them.
* `activation_threads.py` has their activations take turns in one thread.
* `affinity.py` keeps that thread on the processor of the event loop.
"""
