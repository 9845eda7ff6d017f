"""A library outside the range of its integration is refused by name (03/E-3105)."""

from importlib import metadata

import pytest
import stamina

from littlehorse.durable.policies import policy_of_decorator
from littlehorse.values.registry import hooks


@pytest.mark.parametrize("version", ["24.3.0", "99.1"])
def test_another_version_is_refused_with_the_range(version: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(metadata, "version", lambda _: version)
    monkeypatch.setattr(hooks, "_require_supported", hooks._require_supported.__wrapped__)
    with pytest.raises(ValueError, match=f"stamina {version} is not supported: install 'stamina>="):
        policy_of_decorator(stamina.retry(on=OSError))
    monkeypatch.setenv("LH_UNCHECKED_LIBRARIES", "stamina,tenacity")
    assert "stop" in policy_of_decorator(stamina.retry(on=OSError))
