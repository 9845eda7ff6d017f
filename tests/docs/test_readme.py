"""The first screen of the README is correct. `tests/packaging` installs the package, and runs `make run`."""

from pathlib import Path

from tests.docs.pages import Reader, blocks


def test_the_first_screen_can_be_followed(repository: Path, tmp_path: Path) -> None:
    """The example also takes the path that waits for its event."""
    first_screen = (repository / "README.md").read_text(encoding="utf-8").partition("\n## ")[0]
    program, _, *commands = blocks(first_screen)
    reader = Reader(tmp_path)
    try:
        for block in (program, *commands):
            reader.follow(block)
        assert "receipt for Acme" in reader.printed
        large = "lh runs start order --id large --var customer=Acme --var cents=200000"
        reader.type(f"{large}\nlh events send large approved false\nlh runs describe large")
        assert "rejected" in reader.printed
    finally:
        reader.leave()
