"""Replaces the wrappers that the decorators of installed libraries put around coroutine functions (decision 075).

The module for a library has `decorate(policy, function)`, and is imported only if a workflow uses that library. The
policy comes from `durable/policies.py`. `decorate` runs while its version is loaded, when only imports are defined.
`calls.py` has what the modules share.
"""
