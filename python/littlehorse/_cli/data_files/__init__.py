"""Implements commands that read or write the files of a stopped server instead of calling a running one."""
