"""A library outside the range of its integration works as far as it can, or is refused by name (03/E-3105)."""

import sys
from collections.abc import Iterator
from importlib import metadata

import pytest
import stamina

from littlehorse._integrations import stamina as integration
from littlehorse._values.registry import hooks
from littlehorse.durable.policies import policy_of_decorator


@pytest.fixture(params=["24.3.0", "99.1"])
def problem(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Gives stamina another version, and returns the beginning of the message about it."""
    installed = metadata.version
    monkeypatch.setattr(metadata, "version", lambda name: request.param if name == "stamina" else installed(name))
    hooks.version_problem.cache_clear()
    yield f"stamina {request.param} is not supported: install 'stamina>="
    hooks.version_problem.cache_clear()


@pytest.mark.parametrize(("unchecked", "warnings"), [("", 1), ("stamina,tenacity", 0)])
def test_another_version_is_used_with_one_warning(
    problem: str, unchecked: str, warnings: int, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LH_UNCHECKED_LIBRARIES", unchecked)
    for _ in range(2):
        assert "stop" in policy_of_decorator(stamina.retry(on=OSError))
    assert caplog.text.count(problem) == warnings


def test_a_version_that_lacks_an_attribute_is_refused_with_the_range(
    problem: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(integration, "_STAMINA_WAITS", ("of_another_version",))
    with pytest.raises(ValueError, match=problem):
        policy_of_decorator(stamina.retry(on=OSError))


def test_a_version_that_lacks_a_module_is_refused_with_the_range(problem: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, integration.__name__)
    monkeypatch.setitem(sys.modules, "stamina._config", None)
    with pytest.raises(ValueError, match=problem):
        hooks.load_library("stamina")
