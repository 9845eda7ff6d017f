"""A column is masked if it says so or its type encrypts, and no code of that type is called (03/E-4507)."""

from pathlib import Path

import pytest

from littlehorse._cli.main import main
from littlehorse._values.registry.hooks import orm
from tests.durable.compiler.projects import imported, write

PROGRAM = """
import base64, json, zlib, sqlalchemy as sa, vault
from sqlalchemy import orm
calls = []
class Stored(sa.TypeDecorator):
    impl = sa.String
    cache_ok = True
    def process_bind_param(self, value, dialect):
        calls.append(value)
        return WRITTEN
    def _seal(self, value): return vault.seal(value)
class Derived(Stored):
    def process_bind_param(self, value, dialect): return super().process_bind_param(value, dialect)
class Wrapping(sa.TypeDecorator):
    impl = Stored
class EncryptedText(sa.TypeDecorator):
    impl = sa.String
class InDatabase(sa.TypeDecorator):
    impl = sa.String
    def bind_expression(self, value): return sa.func.pgp_sym_encrypt(value, "key")
class Base(orm.DeclarativeBase): ...
class Person(Base):
    __tablename__ = "person"
    id = orm.mapped_column(sa.Integer, primary_key=True)
    twice = orm.column_property(id * 2)
    stored = orm.mapped_column(Stored)
    derived = orm.mapped_column(Derived)
    wrapping = orm.mapped_column(Wrapping)
    named = orm.mapped_column(EncryptedText)
    in_database = orm.mapped_column(InDatabase)
    declared = orm.mapped_column(sa.String, info={"masked": True})
    shown = orm.mapped_column(EncryptedText, info={"masked": False})
# vault.py
import functools, types
def seal(value): return KEY.get().encrypt(value)
class Box:
    def lock(self, value): return seal(value)
    def tidy(self, value): return value.strip()
@functools.cache
def get_box(): return Box()
services = types.SimpleNamespace(box=Box())
bound = Box().lock
partly = functools.partial(seal)
cached = functools.cache(seal)
"""
PLAIN = [
    "','.join(value)",
    "json.dumps(sorted(value))",
    "zlib.compress(value.encode())",
    "base64.b64encode(value)",
    "vault.get_box().tidy(value)",
]
ENCRYPTED = [
    "KEY.encrypt(value.isoformat())",
    "[KEY.encrypt(it) for it in value]",
    "vault.seal(value)",
    "self._seal(value)",
    "vault.get_box().lock(value)",
    "vault.services.box.lock(value)",
    "vault.bound(value)",
    "vault.partly(value)",
    "vault.cached(value)",
]


@pytest.mark.parametrize("written", PLAIN + ENCRYPTED)
def test_which_columns_are_masked(written: str, tmp_path: Path) -> None:
    write(PROGRAM.replace("WRITTEN", written), tmp_path)
    expected = {"named", "in_database", "declared", *["stored", "derived", "wrapping"] * (written in ENCRYPTED)}
    with imported(tmp_path) as flows:
        assert (orm().encrypted_columns(flows.Person), flows.calls) == (expected, [])


def test_a_declaration_must_be_a_boolean(tmp_path: Path) -> None:
    write(PROGRAM.replace("False}", "'no'}"), tmp_path)
    with imported(tmp_path) as flows, pytest.raises(TypeError, match=r"Person\.shown .* give True or False"):
        orm().encrypted_columns(flows.Person)


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("options", [[], ["--check"]], ids=str)
def test_a_deployment_lists_them(options: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(PROGRAM, tmp_path)
    with imported(tmp_path):
        assert main(["deploy", str(tmp_path / "flows.py"), *options]) == 0
    assert "Person.declared, Person.in_database, Person.named" in "".join(capsys.readouterr())
