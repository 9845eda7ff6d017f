"""Registers the responses of httpx2."""

import httpx2

from littlehorse.values.registry.libraries.httpx_family import add_forms

add_forms(httpx2)
