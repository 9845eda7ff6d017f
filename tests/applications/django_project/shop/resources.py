"""The hook and the lifespan of the project."""

import contextlib

noted = []


@contextlib.contextmanager
def noting(task):
    noted.append(task.task_def_name)
    yield


@contextlib.contextmanager
def bank(workers):
    yield "the bank"
