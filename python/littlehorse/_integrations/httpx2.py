"""Registers the responses of httpx2."""

import httpx2

from littlehorse._integrations.httpx_family import add_encodings

add_encodings(httpx2)
