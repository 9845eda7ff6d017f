"""Workflows see what tasks and tests do to the caches of the worker."""

import functools
import os

import pytest
from pydantic_settings import BaseSettings

from littlehorse.client import Client
from littlehorse.durable import task, workflow
from littlehorse.testing import Server

FACTORS = {"pair": [2]}


class Settings(BaseSettings):
    booking_fee: int = 0


@functools.lru_cache
def get_settings() -> Settings:
    return Settings()


@functools.cache
def price_of(name: str) -> int:
    """A version has its own copy of this function, because it reads a frozen container."""
    return int(os.environ["BOOKING_FEE"]) * FACTORS[name][0]


@task
def reload_prices() -> None:
    get_settings.cache_clear()
    price_of.cache_clear()


@workflow
async def quote(reloads: bool) -> list[int]:
    if reloads:
        await reload_prices()
    return [get_settings().booking_fee, price_of("pair")]


def test_a_task_clears_the_caches_of_a_workflow(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    with lh_server.workers(quote), Client() as client:
        for fee in (1, 2):
            monkeypatch.setenv("BOOKING_FEE", str(fee))
            assert client.start(quote, True).result(timeout=30) == [fee, 2 * fee]


def test_a_workflow_sees_a_patch_of_cached_settings(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BOOKING_FEE", "1")
    monkeypatch.setattr(get_settings(), "booking_fee", 7)
    with lh_server.workers(quote), Client() as client:
        assert client.start(quote, False).result(timeout=30)[0] == 7
