"""A new internal module is private, so that it can move. Every other module path is a promise to users."""

from pathlib import Path

from tests.tidy.source import relative, tracked

FOLDER = "python/littlehorse/"
UNPREFIXED = Path(__file__).with_name("unprefixed_modules.txt")


def is_private(module: str) -> bool:
    """Returns whether a module, or a package around it, has a name that begins with one underscore."""
    return any(part.startswith("_") and not part.startswith("__") for part in module.split("."))


def test_new_modules_are_private() -> None:
    """Add a module to the list only if users import it, or if a library finds it by its name."""
    paths = (relative(path) for path in tracked(".py") if relative(path).startswith(FOLDER))
    modules = {path.removeprefix(FOLDER).removesuffix(".py").replace("/", ".") for path in paths}
    assert len(modules) > 1000
    assert sorted(it for it in modules - set(UNPREFIXED.read_text().split()) if not is_private(it)) == []
