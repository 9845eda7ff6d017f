"""Serves the built page from a fixed list of files, which are read once. Other paths return 404, not the start page."""

from __future__ import annotations

import gzip
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from littlehorse._web.dashboard.response import RequestError, Response

FOLDER = Path(__file__).with_name("static")
_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
}


class _File(NamedTuple):
    """A file of the built page."""

    content_type: str
    plain: bytes
    compressed: bytes


class Files:
    """Serves the files in `static/`."""

    def __init__(self, folder: Path = FOLDER) -> None:
        self._folder = folder

    @cached_property
    def _files(self) -> dict[str, _File]:
        found = {}
        for path in sorted(self._folder.iterdir()):
            if path.suffix in _TYPES:
                content = path.read_bytes()
                found[f"/{path.name}"] = _File(_TYPES[path.suffix], content, gzip.compress(content, mtime=0))
        return found

    def file(self, path: str, encodings: str) -> Response:
        """Returns the file with this path; `/` is the page. Raises RequestError."""
        name = "/index.html" if path == "/" else path
        found = self._files.get(name)
        if found is None:
            raise RequestError(404, "not found", "There is no such page.")
        # The names of all other files contain a hash of their content.
        cache_control = "no-cache" if name == "/index.html" else "public, max-age=31536000, immutable"
        headers = {"Cache-Control": cache_control, "Vary": "Accept-Encoding"}
        if "gzip" in encodings:
            return Response(200, found.content_type, found.compressed, headers | {"Content-Encoding": "gzip"})
        return Response(200, found.content_type, found.plain, headers)
