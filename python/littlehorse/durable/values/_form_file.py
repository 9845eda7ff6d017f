"""Defines a file with its name. Stored runs refer to the class by this path."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Self, cast

from littlehorse._values.files.content import CONTENT, LoadedContent
from littlehorse._values.files.content import FileContent as _FileContent
from littlehorse._values.files.stores import current_store
from littlehorse._values.files.upload import Source, name_for, upload


@dataclass(frozen=True, eq=False)
class File(_FileContent):
    """A file of up to 1 GiB, as an input, an event, a result or the field of a form.

    An uploaded file stays on the server, so a workflow passes it on without loading it. `open` and `save` stream it,
    and `content` downloads all of it each time. A file that you construct from bytes travels inside its value.

    The uploader chooses `name`, so check it before you use it in a path.
    """

    name: str
    content: bytes = field(repr=False)

    @classmethod
    def upload(cls, source: Source, name: str | None = None) -> Self:
        """Uploads a file from a task to the server of its worker, and blocks until it is stored.

            return File.upload("report.pdf")

        Other programs call `Client.upload`. Without a worker, as in a unit test, the file is read into memory.
        Raises OSError, ValueError for a file that is too large, and RuntimeError in the code of a workflow.

        Args:
            source: A path, bytes, or a binary stream, which is read from its position to its end.
            name: By default, the last part of the path.
        """
        return cls(name_for(source, name), cast("bytes", upload(source, current_store.get())))

    def __replace__(self, **changes: Any) -> Self:
        """Lets `copy.replace` rename a file without downloading it."""
        return type(self)(**vars(self) | changes)


setattr(File, CONTENT, LoadedContent())  # in the body of the class, it would be the default of the field
