"""The commands that control a run of a Python workflow say what they do not reach."""

from __future__ import annotations

from typing import Any

from littlehorse._operations.rescue.requests import rescue_target
from littlehorse.client import Client
from littlehorse.config import LHConfig
from tests.durable.source.conftest import Lh, Runs, start, wait_for_approval
from tests.support.driver import DEADLINE_SECONDS


def test_a_cancellation_names_no_finally_block_that_is_not_pending(client: Client, lh: Lh) -> None:
    """03/E-2421. The failed run has not entered its `try` statement, and the waiting one executes its block."""
    failed, waiting = start(client, 5, parts=0), wait_for_approval(start(client, 5))
    assert failed.wait(DEADLINE_SECONDS) == "ERROR"
    assert "`finally`" not in lh(f"runs cancel {failed.id}").out
    assert "will end after its `finally` blocks" in lh(f"runs cancel {waiting.id}").out


def test_a_correction_says_what_keeps_the_old_value(client: Client, lh: Lh) -> None:
    out = lh(f"variables set {wait_for_approval(start(client, 5)).id} parts 2").out
    assert "keep the old one" in out
    assert "Steps that start from now on" not in out


def test_the_target_of_a_rescue_is_found_without_listing_the_run(runs: Runs) -> None:
    stub, called = LHConfig().stub(), set[str]()

    def call(rpc: str, request: Any) -> Any:
        called.add(rpc)
        return getattr(stub, rpc)(request)

    assert rescue_target(call, runs.broken.wf_run_id) == (runs.broken.wf_run_id, 0)
    assert called == {"GetWfRun"}


def test_an_erasure_finds_the_inputs_and_says_what_it_cannot_search(client: Client, lh: Lh) -> None:
    """07/T-10."""
    run = wait_for_approval(start(client, 987_654))
    assert "Not searched: backups" in (out := lh("erase --where price=987654").out)
    assert run.id in out
    assert "Deleted 0" in lh("erase --where price=987654 --mentions").out
