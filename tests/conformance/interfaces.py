"""The table of interfaces: who performs a row's operation. `ways/` has their code."""

from tests.conformance.ways.clients import ClientByName, TypedClient
from tests.conformance.ways.command_line import CommandLine
from tests.conformance.ways.interface import Interface
from tests.conformance.ways.programs import Assistant, OtherWorkflow, Outbox
from tests.conformance.ways.released import ReleasedClient
from tests.conformance.ways.web import Dashboard, Http, Webhook

INTERFACES: dict[str, type[Interface]] = {
    "typed client": TypedClient,
    "by name": ClientByName,
    "lh": CommandLine,
    "HTTP": Http,
    "webhook": Webhook,
    "dashboard": Dashboard,
    "assistant": Assistant,
    "outbox": Outbox,
    "another workflow": OtherWorkflow,
    "released client": ReleasedClient,
}
