"""Registers the responses of httpx2."""

import httpx2

from littlehorse.integrations.httpx_family import add_forms

add_forms(httpx2)
