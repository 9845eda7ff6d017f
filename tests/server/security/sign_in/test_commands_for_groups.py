"""The commands of docs/security/sign-in.md: rights for groups, and a login that sends ID tokens."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

import pytest

from littlehorse._cli.access.stored_login import LoginStore
from littlehorse._cli.errors import CliError
from littlehorse._cli.main import main
from tests.server.security.callers import Callers
from tests.server.security.sign_in.issuer import Issuer
from tests.server.security.sign_in.test_groups import profile
from tests.support.driver import ServerProcess
from tests.support.openid_provider import RealProvider


def test_rights_are_given_before_the_first_sign_in(
    tmp_path: Path, issuer: Issuer, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """08/P-12, A-11: so there is no moment at which every account is an admin."""
    server = ServerProcess(tmp_path / "data")
    try:
        host, _, port = server.start().rpartition(":")
        for name, value in {"HOME": str(tmp_path), "LHC_API_HOST": host, "LHC_API_PORT": port}.items():
            monkeypatch.setenv(name, value)
        for command in ("group:platform --admin", "group:staff --acl inbox,inbox:a:b", "anonymous --overwrite"):
            assert main(shlex.split(f"put principal {command}")) == 0
        assert "work in the inbox of their own groups; work in the inbox of the group a:b" in capsys.readouterr().out
        server.kill()
        server.arguments = issuer.issuer_flags
        with Callers(server.start()) as callers:
            assert profile(callers, issuer.token("ann", "staff")).groups == ["a:b", "staff"]
            codes = [callers.code(issuer.token("ann", group), "SearchPrincipal") for group in ("platform", "other")]
            assert codes == ["OK", "PERMISSION_DENIED"]
    finally:
        server.kill()


def test_a_login_keeps_sending_id_tokens(tmp_path: Path) -> None:
    """08/K-6: also after a renewal, by a real provider."""
    with RealProvider(tmp_path, {"ann": {}}) as provider:
        login, tokens = LoginStore(provider.issuer, provider.PUBLIC_CLIENT, tmp_path / "login"), provider.tokens("ann")
        login.save(tokens, uses_id_token=True)
        assert login.access_token().token == tokens["id_token"]
        expired = json.loads(login.file.read_text()) | {"access_token": "old", "expiry": "2020-01-01T00:00:00+00:00"}
        login.file.write_text(json.dumps(expired))
        assert login.access_token().token.count(".") == 2
        assert json.loads(login.file.read_text())["uses_id_token"]
    with pytest.raises(CliError, match="has sent no ID token"):
        login.save({"access_token": "opaque"}, uses_id_token=True)
