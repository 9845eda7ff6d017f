"""A prefill and every interface accept the same names for a field of a form."""

from collections.abc import Callable
from pathlib import Path

import pytest
from pydantic import BaseModel, ConfigDict, SecretStr
from pydantic.alias_generators import to_camel

from littlehorse.client import InvalidRequest
from littlehorse.durable import ask, workflow
from littlehorse.durable.values.prefill import prefilled_results
from littlehorse.model import VariableValue
from littlehorse.testing import Server
from tests.cli.conftest import Result
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS
from tests.web.api.conftest import serving
from tests.web.dashboard.forms.conftest import open_task


class Parcel(BaseModel):
    """A form whose fields are stored under their Python names."""

    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True, val_json_bytes="base64")
    order_id: str
    box_sizes: list[int] = []
    label_file: bytes = b""


class SharedParcel(Parcel):
    """A form whose fields are stored under their aliases."""

    model_config = ConfigDict(serialize_by_alias=True)


class Login(SharedParcel):
    """A form with a secret under an alias."""

    api_key: SecretStr


@workflow
async def pack(is_shared: bool, prefill: dict[str, str]) -> str:
    parcel: Parcel
    if is_shared:
        parcel = await ask(SharedParcel, group="office", prefill=prefill)
    else:
        parcel = await ask(Parcel, group="office", prefill=prefill)
    return f"{parcel.order_id} {parcel.box_sizes} {parcel.label_file.decode()}"


@pytest.mark.parametrize("is_shared", [False, True])
@pytest.mark.parametrize("spell", [str, to_camel])
def test_a_field_has_the_same_names_everywhere(
    lh_server: Server, lh: Callable[[str], Result], tmp_path: Path, is_shared: bool, spell: Callable[[str], str]
) -> None:
    """03/E-1354."""
    order, sizes, label = map(spell, Parcel.model_fields)
    (path := tmp_path / "label").write_text("abc")
    with served(lh_server, pack) as client, serving(lh_server.address) as api:
        runs = [client.start(pack, is_shared, {order: "A"}) for _ in range(4)]
        by_client, as_text, by_http, by_lh = map(open_task, runs)
        with pytest.raises(InvalidRequest, match="two of its names"):
            by_client.complete("ada", {"box_sizes": "[1]", "boxSizes": [2]})
        by_client.complete("ada", {sizes: [1], label: b"abc"})
        as_text.complete("ada", {sizes: "[1]", label: VariableValue(str="YWJj")})
        answers = {sizes: [1], label: "YWJj"}
        assert api.post(f"/user-tasks/{by_http.id}/complete", json={"user": "ada", "answers": answers}).is_success
        command = f"user-tasks complete {by_lh.id} --user ada"
        assert "two of its names" in lh(f"{command} --result order_id=B --result orderId=C").err
        assert "two of its names" in lh(f"{command} --result label_file=YWJj --file labelFile={path}").err
        assert lh(f"{command} --result {sizes}=[1] --file {label}={path}").exit_code == 0
        assert [run.result(timeout=DEADLINE_SECONDS) for run in runs] == ["A [1] abc"] * 4


def test_a_prefill_names_a_field_once() -> None:
    """03/E-1354."""
    with pytest.raises(TypeError, match="two of its names"):
        prefilled_results(SharedParcel, {"order_id": "A", "orderId": "B"})


def test_a_prefill_omits_a_secret_with_an_alias() -> None:
    """03/E-3112."""
    results = prefilled_results(Login, Login(order_id="A", api_key=SecretStr("key")))
    assert results.keys() == {"orderId", "boxSizes", "labelFile"}
