"""Searches find equal decimals, and lists find other spellings of a name, with and without an index (07/V-20)."""

from collections.abc import Iterator
from decimal import Decimal

import pytest

from littlehorse._connection.admin.client import rpc_on
from littlehorse.config import LHConfig
from littlehorse.durable import workflow
from littlehorse.model import SearchVariableRequest, SearchWfRunRequest, VariableValue
from littlehorse.testing import Server
from tests.durable.background_workers import served

AMOUNTS = ["9.9", "9.90", "9.900", "9.91", "99", "100", "1E+2", "100.00", "0", "0.00", "-9.90", "1E-7"]
NAMES = ["O'Brien", "o\u2019brien", "O'BRIEN", "OBrien", "O'Brien Ltd", "Özil", "özil", "ab1", "AB1", "1.1", "1.10", ""]
AMOUNTS += ["-0.0", "1", "2", "3", "4"]
NAMES += ["Studio 54", "Strauß", "İpek", "Mu\u0308ller", "MÜLLER"]


@workflow(searchable=["amount", "name"])
async def indexed(amount: Decimal, name: str) -> None:
    pass


@workflow
async def scanned(amount: Decimal | None, name: str) -> None:
    pass


@pytest.fixture(scope="module")
def config(lh_server_of_session: Server) -> Iterator[LHConfig]:
    with served(lh_server_of_session, indexed, scanned) as client:
        for definition in (indexed, scanned):
            for number, (amount, name) in enumerate(zip(AMOUNTS, NAMES, strict=True)):
                client.workflow(definition, key=f"{definition.name}-{number}")(Decimal(amount), name)
        yield LHConfig()


def search_for(workflow: str, name: str, text: str) -> SearchWfRunRequest:
    return SearchWfRunRequest(wf_spec_name=workflow, variable_filters=[{"var_name": name, "value": {"str": text}}])


@pytest.mark.parametrize("workflow", ["indexed", "scanned"])
def test_equal_decimals_are_found(config: LHConfig, workflow: str) -> None:
    for text in [*AMOUNTS, "09.9", "0.0000001", "5"]:
        expected = {f"{workflow}-{at}" for at, each in enumerate(AMOUNTS) if Decimal(each) == Decimal(text)}
        assert {id.id for id in config.stub().SearchWfRun(search_for(workflow, "amount", text)).results} == expected
    request = SearchVariableRequest(wf_spec_name="indexed", var_name="amount", value=VariableValue(int=100))
    assert len(config.stub().SearchVariable(request).results) == 3


@pytest.mark.parametrize("workflow", ["indexed", "scanned"])
def test_only_lists_find_other_spellings_of_a_name(config: LHConfig, workflow: str) -> None:
    found = {"o'brien": [0, 1, 2], "ÖZIL": [5, 6], "ab1": [7], "1.1": [9], "o": [], "": [11], "studio 54": [12]}
    found |= {"Ab1": [7, 8], "Studio 54 ": [12]}
    for text, numbers in (found | {"STRAUSS": [13], "ipek": [14], "müller": [15, 16], "muller": []}).items():
        exact = config.stub().SearchWfRun(search_for(workflow, "name", text)).results
        assert len(exact) == NAMES.count(text)
        rows = rpc_on(config.channel(), "ListWfRuns")(search_for(workflow, "name", text)).rows
        assert {row.wf_run.id.id for row in rows} == {f"{workflow}-{number}" for number in numbers}
