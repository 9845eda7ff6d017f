"""Failed runs can be kept longer than the others."""

from datetime import timedelta

import pytest

from littlehorse.client import Client
from littlehorse.durable import external_task, task, workflow
from littlehorse.testing import Server
from tests.conformance.shop import acknowledge_all

broken: set[str] = set()


@task(retention=3600, failed_retention=timedelta(days=30))
async def export(name: str) -> None:
    assert name not in broken


@workflow(retention=3600, failed_retention=timedelta(days=30))
async def report(name: str) -> None:
    await export(name)


@workflow(retention="parent")
async def chapter() -> None:
    await export("failed")


@workflow(retention=3600, failed_retention=timedelta(days=30))
async def book() -> str:
    try:
        await chapter()
    except Exception:
        return "incomplete"
    return "complete"


@workflow(failed_retention=60)
async def ledger() -> None:
    await export("failed")


@pytest.mark.parametrize("name", ["report", "task-export"])
def test_a_failed_run_is_kept_for_its_rescue(lh_server: Server, name: str) -> None:
    """03/E-4820, E-7530: a run that is rescued or cancelled has the usual period again."""
    broken.update(("failed", "rescued", "cancelled"))
    with lh_server.workers(report), Client() as client:
        runs = {
            key: client.start(report, key) if name == "report" else client.run_task(export, key)
            for key in (*broken, "completed")
        }
        lh_server.skip(days=2)
        assert {run.id for run in client.runs(name)} == {runs[key].id for key in broken}
        broken.clear()
        runs["rescued"].rescue()
        runs["cancelled"].cancel()
        lh_server.skip(days=31)
        assert [run.id for run in client.runs(name)] == [runs["failed"].id]
        acknowledge_all()  # its period begins now
        lh_server.skip(days=29)
        assert [run.id for run in client.runs(name)] == [runs["failed"].id]
        lh_server.skip(days=2)
        assert list(client.runs(name)) == []


def test_the_period_is_inherited_and_never_shortens(lh_server: Server) -> None:
    """03/E-4820."""
    broken.add("failed")
    with lh_server.workers(book, ledger), Client() as client:
        client.start(book)
        client.start(ledger)
        for days, kept in ((29, [0, 1, 1]), (2, [0, 0, 1])):
            lh_server.skip(days=days)
            assert [len(list(client.runs(name))) for name in ("book", "chapter", "ledger")] == kept


def test_mistakes() -> None:
    with pytest.raises(ValueError, match="The failed_retention is -1"):
        task(name="negative", failed_retention=-1)(lambda: None)
    with pytest.raises(ValueError, match="only its own program"):
        external_task(name="foreign", failed_retention=1)(lambda: None)
