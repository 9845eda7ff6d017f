"""Registers the responses of httpx."""

import httpx

from littlehorse.integrations.httpx_family import add_encodings

add_encodings(httpx)
