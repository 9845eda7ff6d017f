"""Applications that use the same name for an event or a form share it only on purpose."""

from littlehorse._connection.reads import Call
from littlehorse._runs.versions import Version
from littlehorse.client import Client
from littlehorse.model import GetLatestWfSpecRequest, UserTaskDefId
from tests.durable.teams.company import Company
from tests.support.driver import DEADLINE_SECONDS


def receiver(team: str, fields: str = "cents: int", shares: bool = False) -> str:
    return f"""
        application("{team}", shared_events={["order_paid"] if shares else []})

        @dataclass
        class Paid:
            {fields}

        @workflow
        async def {team}() -> Paid:
            return await receive("order_paid", Paid, key="o-1")
    """


def test_a_second_receiver_must_ask_to_share_an_event(company: Company, client: Client) -> None:
    """02/E-4260."""
    orders = company.release(app=receiver("orders"))
    orders.roll_out()
    same = receiver("shipping")
    unnamed = same.replace("application(", "# ")
    untyped = same.replace(", Paid,", ",").replace("-> Paid", "-> None")
    for source in (same, unnamed, untyped):
        assert "orders of the application orders both receive" in company.release(app=source).refusal("--force")
    for fields in ("cents: str", "euros: int = 0"):
        assert "shared event" in company.release(app=receiver("shipping", fields, shares=True)).refusal()
    company.release(app=receiver("shipping", "cents: int; tip: int = 0", shares=True)).roll_out()
    assert "get each other's events" in orders.deploy()
    assert (
        "shipping of the application shipping" in company.release(app=receiver("orders", "cents: str", True)).refusal()
    )
    runs = [client.start("orders"), client.start("shipping")]
    client.send_event("order_paid", "o-1", {"cents": 5})
    assert [run.result(timeout=DEADLINE_SECONDS)["cents"] for run in runs] == [5, 5]


def test_an_open_run_keeps_its_event(company: Company, client: Client) -> None:
    """02/E-4260."""
    company.release(app=receiver("orders")).deploy()
    client.start("orders")
    company.release(app=receiver("orders").replace("order_paid", "settled")).deploy()
    assert "both receive" in company.release(app=receiver("shipping")).refusal()


def test_programs_without_names_share_events_and_can_gain_names(company: Company) -> None:
    """02/E-4260."""
    for team in ("orders", "shipping"):
        assert "both receive" not in company.release(app=receiver(team).replace("application(", "# ")).deploy()
    assert "both receive" in company.release(app=receiver("orders")).deploy()


def test_an_event_for_a_run_may_have_any_name(company: Company, client: Client) -> None:
    """02/E-4260."""
    company.release(app=receiver("orders")).roll_out()
    company.release(app=receiver("shipping").replace('Paid, key="o-1"', "str").replace("-> Paid", "-> str")).roll_out()
    runs = [client.start("orders"), client.start("shipping")]
    client.send_event("order_paid", "o-1", {"cents": 5})
    runs[1].send_event("order_paid", "cash")
    assert [run.result(timeout=DEADLINE_SECONDS) for run in runs] == [{"cents": 5}, "cash"]


def test_each_workflow_keeps_its_own_version_of_a_form(company: Company, call: Call) -> None:
    """02/E-4261."""
    for team, field, revision in (("orders", "a", 0), ("shipping", "b", 0), ("orders", "a", 0), ("orders", "c", 1)):
        source = receiver(team, f"{field}: int").replace('receive("order_paid", Paid, key=', "ask(Paid, group=")
        company.release(app=source.replace("-> Paid", "-> None").replace("return ", "")).deploy()
        version = Version(call("GetLatestWfSpec", GetLatestWfSpecRequest(name=team)))
        form = next(node.user_task for node in version.nodes if node.HasField("user_task"))
        stored = call("GetUserTaskDef", UserTaskDefId(name=form.user_task_def_name, version=form.user_task_def_version))
        assert (version.spec.id.revision, stored.fields[0].name) == (revision, field)
