"""Any text can be a key, and the same key always gives the same id."""

import re
import uuid
from types import SimpleNamespace

import pytest

from littlehorse._text.run_ids import run_id_of
from littlehorse.client.keys import LONGEST_KEPT, id_of_key, new_run_id, user_task_id_of
from littlehorse.model import UserTaskRunId, WfRunId

VALID = re.compile(r"[A-Za-z0-9]([-A-Za-z0-9]*[A-Za-z0-9])?")  # 03/E-101


@pytest.mark.parametrize("key", ["order-7", "7", "A" * LONGEST_KEPT])
def test_a_valid_id_is_its_own(key: str) -> None:
    """People can therefore find the run by the key they know."""
    assert id_of_key(key) == key


def test_ids_never_change() -> None:
    """Runs that are years old are found by their keys, so the ids below must never change."""
    assert id_of_key("2026/001") == "2026-001-f86cde566d4104bca31b344ed4847abf"


@pytest.mark.parametrize(
    "key", ["2026/001", "ada@site.org", "Zoë", " ", "_", "-a", "\ud800", "日本", "a" * 5000, "a\n"]
)
def test_every_other_text_gets_a_valid_id(key: str) -> None:
    """It is valid, maps to itself, and differs from that of similar keys."""
    id = id_of_key(key)
    assert VALID.fullmatch(id)
    assert id_of_key(id) == id
    assert len(id) <= LONGEST_KEPT
    assert len({id_of_key(other) for other in (key, key + " ", key + "/", key.upper() + "_")}) == 4


def test_the_empty_key_names_nothing() -> None:
    """It is most likely a missing value."""
    with pytest.raises(ValueError, match="empty"):
        id_of_key("")


def test_ids_are_read_as_they_are_written() -> None:
    """A child's id starts with those of its parents (08/K-3)."""
    child = WfRunId(id="c", parent_wf_run_id=WfRunId(id="b", parent_wf_run_id=WfRunId(id="a")))
    assert run_id_of("a_b_c") == child
    assert user_task_id_of("a_b_c/0-1") == UserTaskRunId(wf_run_id=child, user_task_guid="0-1")


def test_generated_run_ids_sort_by_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-5000: ids of the same instant differ."""
    times = [0x017F22E279B0 * 1_000_000 + 9_000 * step for step in range(500)]
    monkeypatch.setattr("littlehorse.client.keys.time", SimpleNamespace(time_ns=iter(times * 2).__next__))
    ids = [new_run_id() for _ in times]
    assert ids == sorted(ids)
    assert ids[0].startswith("017f22e279b07")
    assert all(uuid.UUID(id).version == 7 and uuid.UUID(id).hex == id for id in ids)
    assert set(ids).isdisjoint(new_run_id() for _ in times)
