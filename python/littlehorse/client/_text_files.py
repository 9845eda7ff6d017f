"""Says that the files of a task's jobs stay text, because 0.4.0 has registered their workflow (03/E-6317)."""

from __future__ import annotations

import functools
from typing import Any

from littlehorse.client.values import by_annotation
from littlehorse.logs import Log
from littlehorse.values.schemas import schema_of
from littlehorse.values.schemas._files import has_files

_log = Log("client")


@by_annotation
def may_have_files(annotation: Any) -> bool:
    """Returns whether the values of an annotation may contain the `bytes` of a model that has chosen no encoding."""
    return has_files(schema_of(annotation, has_defaults=False))


@functools.lru_cache(maxsize=1024)
def warn_of_text_files(task: str) -> None:
    """Logs the warning, once for each task."""
    _log.warning(
        "In the jobs of %s, the bytes of Pydantic models stay text, as they were up to 0.4.0. To choose, set "
        'val_json_bytes and ser_json_bytes to "base64" or "utf8" in the configuration of the model',
        task,
    )
