"""The pages that are written around one example are correct, including the variations that their text describes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.docs.pages import Block, Reader, all_blocks


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Reader]:
    """A reader in an empty directory."""
    reader = Reader(tmp_path)
    yield reader
    reader.leave()


def follow(reader: Reader, page: Path) -> None:
    """Executes every block of a page."""
    for block in all_blocks(page):
        reader.follow(block)
    assert reader.redeployments.missing() == set()


def test_versions_and_settings(reader: Reader, repository: Path) -> None:
    """The refusal names the dict, and the edit that the page advises instead is accepted."""
    follow(reader, repository / "docs/versions/open-runs.md")
    assert "payouts.EXPRESS" in reader.printed

    program = reader.folder / "payouts.py"
    restored = program.read_text().replace('EXPRESS = {"fee": 9', 'EXPRESS_FEE = 9\nEXPRESS = {"fee": 5')
    program.write_text(restored.replace('EXPRESS["fee"]', "EXPRESS_FEE"))
    reader.type("lh deploy payouts.py")


@pytest.mark.slow
def test_a_variable_keeps_a_setting_for_the_whole_run(reader: Reader, repository: Path) -> None:
    """The page on versions advises `bank = BANK`."""
    server, source = all_blocks(repository / "docs/versions/open-runs.md")[:2]
    reader.follow(server)
    program = source.text.replace("    speed =", "    bank = BANK\n    speed =").replace("FEE, BANK", "FEE, bank")
    (reader.folder / "payouts.py").write_text(program)
    reader.type("lh deploy payouts.py\nlh runs start payout --id kept --var cents=100")
    reader.follow(Block("", "sh", "BANK=south lh work payouts.py"))
    reader.type("lh runs describe kept")
    reader.follow(Block("", "text", "bank = south"))

    reader.follow(Block("", "sh", "BANK=west lh work payouts.py"))
    reader.type("lh events send kept confirmed normal\nlh runs result kept")
    assert "98 cents via south" in reader.printed


def test_sizing(reader: Reader, repository: Path) -> None:
    """Both calculations print the sizes that the page shows."""
    follow(reader, repository / "docs/operating/sizing.md")
    assert "server cores" in reader.printed


@pytest.mark.slow
def test_the_saga_and_its_mistakes(reader: Reader, repository: Path) -> None:
    """The page's test finds both mistakes that the page names."""
    follow(reader, repository / "docs/write/sagas.md")
    reader.leave()

    program = reader.folder / "saga.py"
    correct = program.read_text()
    compensation, step = "        compensations.append(refund)\n", "        await debit(order_id)\n"
    for right, wrong in [(compensation + step, step + compensation), ("BaseException", "Exception")]:
        program.write_text(correct.replace(right, wrong))
        reader.type("! pytest test_saga.py")
        assert "AssertionError" in reader.printed


def test_the_ported_workflow(reader: Reader, repository: Path) -> None:
    """The event is sent before the run exists, and still reaches it."""
    follow(reader, repository / "docs/start/from-other-engines.md")
    assert "welcome" in reader.printed


def test_teams(reader: Reader, repository: Path) -> None:
    """The page ends with the roles that it grants."""
    for block in all_blocks(repository / "docs/run/teams.md"):
        if "--id first" in block.text:
            # The server executes these workflows by itself, so only a delay keeps a run open.
            for workflow in ("checkout", "ship"):
                reader.type(f"lh runs start {workflow} --delay 10s --var country=jp --wait")
        reader.follow(block)
    assert reader.redeployments.missing() == set()
    assert "rescue the runs of the application shipping" in reader.printed


def test_the_sign_off(reader: Reader, repository: Path) -> None:
    """The last command of the page writes a table."""
    follow(reader, repository / "docs/write/sign-off.md")
    assert (reader.folder / "first-quarter.csv").read_text("utf-8-sig").startswith("run,workflow,")


@pytest.mark.slow
def test_the_cart_outlasts_deployments(reader: Reader, repository: Path) -> None:
    """The run never ends. It keeps its total, and starts over after every second request."""
    reader.follow(all_blocks(repository / "docs/write/long-runs.md")[0])
    reader.follow(Block("", "sh", "lh dev cart.py"))
    reader.type("lh runs start cart --id mine")
    assert reader.redeployments.missing() == set()
    with reader.client() as client:
        for total in (150, 300, 450):
            reader.redeployments.redeploy("cart.py")
            assert client.run("mine").request("add", "pen", reply=int, timeout=60) == total
