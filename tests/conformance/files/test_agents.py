"""A graph keeps an uploaded file by its name, also across a wait."""

from typing import TypedDict

from langgraph.graph import START, StateGraph
from langgraph.types import interrupt

from littlehorse.durable import File
from littlehorse.langgraph import DurableGraph
from littlehorse.testing import Server
from tests.conformance.files.support import connected, content, working
from tests.durable.signed_forms.forms import open_form
from tests.support.driver import DEADLINE_SECONDS

SIZE = 4_000_000
"""More than the record of a step can have."""


class Report(TypedDict, total=False):
    topic: str
    document: File


def write(state: Report) -> Report:
    return {"document": File.upload(content(state["topic"], SIZE), "report.pdf")}


def review(state: Report) -> Report:
    interrupt(f"Publish {state['document'].name}?")
    return {}


graph = StateGraph(Report).add_sequence([write, review]).add_edge(START, "write").compile(name="reporter")
reporter = DurableGraph(graph, input=lambda prompt, _: {"topic": prompt}, approvers="editors")


def test_a_graph_returns_the_file_that_it_had_before_an_interrupt(lh_server: Server) -> None:
    with connected(lh_server.address) as client, working(reporter):
        run = client.start(reporter, "sales")
        open_form(run, "editors").complete("ann", {"answer": "true"})
        assert run.result(Report, timeout=DEADLINE_SECONDS)["document"].content == content("sales", SIZE)
