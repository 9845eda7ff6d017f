"""The examples need only the installed package, and the commands in their READMEs work."""

import re
import shutil
from pathlib import Path

import pytest

from tests.docs.pages import Reader, all_blocks
from tests.support.driver import ROOT, eventually
from tests.tidy.source import python_imports
from tests.wire.conftest import no_client_settings as no_client_settings
from tools.manual.reference.sdk import MODULES, public_names

EXAMPLES = ROOT / "examples"
APPLICATIONS = ("agent", "django_billing", "java_worker", "teams", "web_app")
SINGLE_FILES = sorted({path.parent.name for path in EXAMPLES.glob("*/*.py")} - set(APPLICATIONS))
# Their modules can only be imported in a Django project.
DJANGO_NAMES = {
    "littlehorse.django",
    "littlehorse.django.outbox",
    "littlehorse.django.testing",
    "littlehorse.django.testing.TestCase",
}
PACKAGES_OF_REPOSITORY = ("littlehorse", "examples", "tests", "tools", "bench", "loadtest")


def is_public(name: str) -> bool:
    """Returns whether the reference of the SDK has this module, or this name of a module."""
    if name in MODULES or name in DJANGO_NAMES:
        return True
    module, _, member = name.rpartition(".")
    return module in MODULES and member in public_names(module)


def internal_imports(source: str, example: str) -> set[str]:
    """Returns the imports from this repository that are neither public nor files of the same application."""
    names = {name for name in python_imports(source) if name.partition(".")[0] in PACKAGES_OF_REPOSITORY}
    if example in APPLICATIONS:
        names = {name for name in names if not name.startswith(f"examples.{example}.")}
    return {name for name in names if not is_public(name)}


def await_forms(reader: Reader, commands: str) -> None:
    """Waits for the forms that the commands complete, as a person waits until the list shows them."""
    ids = set(re.findall(r"lh user-tasks complete (\S+)", commands))
    if ids:
        with reader.client() as client:
            eventually(lambda: ids <= {form.id for form in client.user_tasks()}, "the forms are open")


def test_examples_import_only_public_names() -> None:
    paths = [path.relative_to(EXAMPLES) for path in EXAMPLES.rglob("*.py")]
    assert len(paths) > 20
    found = {
        (str(path), name) for path in paths for name in internal_imports((EXAMPLES / path).read_text(), path.parts[0])
    }
    assert found == set()


@pytest.mark.parametrize(
    "statement",
    [
        "from littlehorse._runs.story.model import Task",
        "from littlehorse import runs",
        "import littlehorse.client.repairs",
        "from examples.saga.model import Trip",
    ],
)
def test_an_internal_import_is_noticed(statement: str) -> None:
    assert internal_imports(statement, "saga")


@pytest.mark.slow
@pytest.mark.timeout(400)
@pytest.mark.parametrize("example", SINGLE_FILES)
def test_the_readme_can_be_followed(example: str, tmp_path: Path) -> None:
    """With a copy of the one file in an empty directory."""
    shutil.copy(EXAMPLES / example / "process.py", tmp_path)
    steps = all_blocks(EXAMPLES / example / "README.md")
    assert steps[0].text == "lh dev process.py"
    assert steps[-1].language == "text", "the README ends with the result"
    reader = Reader(tmp_path)
    try:
        for block in steps:
            await_forms(reader, block.text)
            reader.follow(block)
        assert reader.redeployments.missing() == set()
    finally:
        reader.leave()
