"""Registers the responses of httpx."""

import httpx

from littlehorse._integrations.httpx_family import add_encodings

add_encodings(httpx)
