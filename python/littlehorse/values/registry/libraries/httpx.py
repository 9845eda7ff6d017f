"""Registers the responses of httpx."""

import httpx

from littlehorse.values.registry.libraries.httpx_family import add_forms

add_forms(httpx)
