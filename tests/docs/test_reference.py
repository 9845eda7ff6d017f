"""The committed reference agrees with the code, and the index of errors names what users really see."""

import ast
import inspect
import re
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import is_typeddict

from littlehorse import model
from littlehorse._cli import grammar
from littlehorse._web.api.application import OPERATIONS
from tests.tidy.source import relative, text, tracked
from tools.manual import reference
from tools.manual.reference import commands, contract, routes, sdk


def sdk_sections() -> dict[str, str]:
    """Returns the text below each heading of the SDK's pages, by the full name that it describes."""
    sections = {}
    for page in reference.generate()["Python SDK"]:
        for section in re.split(r"^#{2,3} `", page.text, flags=re.MULTILINE)[1:]:
            name, _, body = section.partition("`")
            sections[f"{page.title.strip('`')}.{name}"] = body
    return sections


def public_objects() -> Iterator[tuple[str, object]]:
    """Yields each public name, method and property, as Python finds them after an import."""
    for module in sdk.MODULES:
        for name in sdk.public_names(module):
            value = getattr(import_module(module), name)
            yield f"{module}.{name}", value
            bases = reversed(value.__mro__) if inspect.isclass(value) else ()
            own_bases = [base for base in bases if base.__module__.startswith("littlehorse")]
            members = {key: member for base in own_bases for key, member in vars(base).items() if key[0] != "_"}
            for key, member in members.items():
                if inspect.isfunction(member) or isinstance(member, property | classmethod | staticmethod):
                    yield f"{module}.{name}.{key}", member


def test_the_reference_is_up_to_date(repository: Path) -> None:
    assert reference.outdated(repository / "docs") == [], "run `make fix`, or `python -m tools.manual.reference`"


def test_edited_missing_and_obsolete_pages_are_renewed(tmp_path: Path) -> None:
    reference.renew(tmp_path)
    edited, missing, obsolete = (f"reference/api/{name}.md" for name in ("grpc", "http", "sdk/gone"))
    (tmp_path / edited).write_text("# Edited\n")
    (tmp_path / missing).unlink()
    (tmp_path / obsolete).write_text("# Gone\n")
    assert reference.renew(tmp_path) == [edited, missing, obsolete]
    assert reference.outdated(tmp_path) == []


def test_every_name_of_the_sdk_is_in_the_reference(repository: Path) -> None:
    """The list of released names is made independently of the reference."""
    released = re.findall(r"^(?:class|function|coroutine) (\S+)", text(repository / "tests/released/names.txt"), re.M)
    assert len(released) > 300
    inherited = {*dir(Exception), *dir(int)}
    names = {name for name in released if name.rpartition(".")[2] not in inherited}
    typed_dicts = [name for name, found in public_objects() if is_typeddict(found)]
    names -= {f"{name}.{method}" for name in typed_dicts for method in dir(dict)}
    assert names.union(dict(public_objects())) - sdk_sections().keys() == set()


def test_signatures_agree_with_python() -> None:
    """The parameters have the same order and kinds as in `inspect`, and the same ones are optional."""
    sections = sdk_sections()
    functions = {name: value for name, value in public_objects() if inspect.isfunction(value)}
    assert len(functions) > 300
    for name, function in functions.items():
        assert "def " in sections[name], name
        shown = sections[name].partition("```python\n")[2].partition("\n```")[0]
        parameters = [each for each in inspect.signature(function).parameters.values() if each.name != "self"]
        plain = [each.replace(annotation=each.empty) for each in parameters]
        plain = [each if each.default is each.empty else each.replace(default=0) for each in plain]
        assert outline(shown) == str(inspect.Signature(plain)), name


def outline(signature: str) -> str:
    """Returns the parameters of a `def` line without their annotations, and with 0 for each default."""
    arguments = ast.parse(f"{signature}: ...").body[0].args
    for node in ast.walk(arguments):
        if isinstance(node, ast.arg):
            node.annotation = None
    arguments.defaults = [ast.Constant(0) for _ in arguments.defaults]
    arguments.kw_defaults = [default and ast.Constant(0) for default in arguments.kw_defaults]
    return f"({ast.unparse(arguments)})"


def test_every_message_command_and_route_is_in_the_reference() -> None:
    """With their enum values and options."""
    messages = contract.page().text
    of_generator = {"DESCRIPTOR", "GRPC_GENERATED_VERSION", "GRPC_VERSION", "LittleHorse"}
    names = [name for name in dir(model) if not inspect.ismodule(getattr(model, name)) and name not in of_generator]
    assert [name for name in names if f"`{name}`" not in messages] == []
    described = "".join(page.text for page in commands.pages())
    assert [words for words, _ in grammar.commands() if f"# `lh {words}`\n" not in described] == []
    assert "| `--var NAME=VALUE` |" in described.partition("# `lh runs start`")[2].partition("#")[0]
    page = routes.page().text
    assert [each.name for each in OPERATIONS if f"## `{each.method} /v1{each.path}`" not in page] == []


def test_every_public_exception_is_in_the_index_of_errors(repository: Path) -> None:
    page = text(repository / "docs/reference/errors.md")
    errors = {
        value.__name__ for _, value in public_objects() if inspect.isclass(value) and issubclass(value, Exception)
    }
    assert len(errors) > 15
    assert {name for name in errors if f"`{name}`" not in page} == set()


def test_the_index_of_errors_quotes_real_messages(repository: Path) -> None:
    """A message that is reworded in the code must also change on the page."""
    quoted = re.findall(r'^\| "([^"]+)"', text(repository / "docs/reference/errors.md"), re.MULTILINE)
    assert len(quoted) > 8
    source = "".join(text(path) for path in tracked(".py") if relative(path).startswith("python/"))
    with_joined_literals = re.sub(r'"\n +f?"', "", source)
    with_ellipses = re.sub(r"\{[^{}\n]+\}", "…", with_joined_literals)  # as the page shows the fields of an f-string
    assert [message for message in quoted if message not in with_ellipses] == []
