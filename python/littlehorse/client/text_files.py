"""Says how the files in the jobs of another program's task are written, unless their model chooses (03/E-6317)."""

from __future__ import annotations

import functools
from typing import Any

from littlehorse._values.schemas import schema_of
from littlehorse._values.schemas.files import has_files
from littlehorse.client.values import by_annotation
from littlehorse.logs import Log

_log = Log("client")
_ADVICE = 'To choose, set val_json_bytes and ser_json_bytes to "base64" or "utf8" in the configuration of the model'


@by_annotation
def may_have_files(annotation: Any) -> bool:
    """Returns whether the values of an annotation may contain the `bytes` of a model that has chosen no encoding."""
    return has_files(schema_of(annotation, has_defaults=False))


@functools.lru_cache(maxsize=1024)
def warn_of_text_files(task: str) -> None:
    """Logs once for each task that its files stay text, because 0.4.0 has registered the workflow of its jobs."""
    _log.warning("In the jobs of %s, the bytes of Pydantic models stay text, as up to 0.4.0. %s", task, _ADVICE)


def warn_of_new_files(task: str) -> None:
    """Logs at a task's first job on a server that its files are base64. The program may be older than that rule."""
    _log.warning("In the jobs of %s, the bytes of Pydantic models are base64, unlike up to 0.4.0. %s", task, _ADVICE)
