"""Implements the cold RPCs, with one file per noun; `table` lists them.

A handler takes (services, call, request) and returns the response or raises RpcError. A CopyError becomes
FAILED_PRECONDITION.
"""
