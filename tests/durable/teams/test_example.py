"""Runs `examples/teams` as its README says, and as three teams would in production."""

import contextlib
import importlib
import json
import shutil
import subprocess
import sys
import sysconfig
import venv
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import grpc
import pytest

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin.client import calls_on
from littlehorse.model import WfSpecId
from littlehorse.testing import Server, World
from tests.docs.pages import Reader, all_blocks
from tests.durable.background_workers import served
from tests.durable.teams.company import IMPORTS, Company, Release, started_forker
from tests.durable.teams.test_boundaries import DEFAULTS, PRICES
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, ROOT, ServerProcess, eventually
from tests.wire.conftest import no_client_settings as no_client_settings

EXAMPLE = ROOT / "examples" / "teams"
PAYMENTS, SHIPPING, ORDERS = ((EXAMPLE / f"{name}.py").read_text() for name in ("payments", "shipping", "orders"))


@pytest.mark.slow
def test_the_readme_can_be_followed(tmp_path: Path) -> None:
    shutil.copytree(EXAMPLE, tmp_path, dirs_exist_ok=True)
    reader = Reader(tmp_path)
    # Only `lh dev` takes several applications at once.
    deployments = [f"lh deploy {name}.py" for name in ("payments", "shipping", "orders")]
    reader.redeployments.commands["everything.py"] = "\n".join(deployments)
    try:
        for block in all_blocks(EXAMPLE / "README.md"):
            reader.follow(block)
        assert "everything.py" not in reader.redeployments.missing()
    finally:
        reader.leave()


@pytest.fixture
def everything(monkeypatch: pytest.MonkeyPatch) -> Iterator[ModuleType]:
    names = ("everything", "orders", "payments", "shipping")
    monkeypatch.syspath_prepend(EXAMPLE)
    for name in names:
        monkeypatch.delitem(sys.modules, name, raising=False)
    yield importlib.import_module("everything")
    for name in names:
        del sys.modules[name]


def test_a_world_runs_all_applications(everything: ModuleType, world: World) -> None:
    """09/E-4232: the imported workflow takes the place of its declaration."""
    world.allow(sys.modules["payments"], sys.modules["shipping"])
    assert world.start(everything.checkout, "o-1", 2500, "jp").result() == "receipt-o-1, air-o-1"


def test_a_world_fills_in_the_defaults_of_another_application(
    world: World, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """04/E-4265."""
    child = '@workflow\nasync def quote(a: int = 1, b: int | None = 2) -> str:\n    return f"{a + b} {await price(a)}"'
    orders = PRICES.replace("payments import", "world_prices import quote,").replace("[await", "[await quote(), await")
    (tmp_path / "world_prices.py").write_text(IMPORTS + DEFAULTS + child)
    (tmp_path / "world_orders.py").write_text(IMPORTS + orders)
    monkeypatch.syspath_prepend(tmp_path)
    world.allow(importlib.import_module("world_prices"))
    run = world.start(importlib.import_module("world_orders").checkout)
    assert run.result() == ["3 old old old", "old old old", "old None old", "old own old"]


def test_a_test_server_runs_all_applications(everything: ModuleType, lh_server: Server) -> None:
    """09/E-4231."""
    with served(lh_server, everything.checkout, everything.ship) as client:
        run = client.start(everything.checkout, "o-1", 2500, "jp")
        assert run.result(timeout=DEADLINE_SECONDS) == "receipt-o-1, air-o-1"


def identity(authority: Authority, name: str, address: str) -> dict[str, str]:
    """Returns the environment of one machine, with its own home, its certificate and the code key of its team."""
    certificate, key = authority.issue(name, name)
    home = str(authority.folder / name)
    return {
        "HOME": home,
        "XDG_CONFIG_HOME": home,
        "LHC_API_PORT": address.rpartition(":")[2],
        "LHC_API_PROTOCOL": "TLS",
        "LHC_CA_CERT": str(authority.certificate),
        "LHC_CLIENT_CERT": str(certificate),
        "LHC_CLIENT_KEY": str(key),
        "LHC_CODE_KEY": name.partition("-")[0] * 8,
    }


def start_servers(
    stack: contextlib.ExitStack, authority: Authority, count: int, monkeypatch: pytest.MonkeyPatch
) -> list[str]:
    certificate, key = authority.issue("server", "server")
    flags = [f"--tls-cert={certificate}", f"--tls-key={key}", f"--client-ca={authority.certificate}", "--admin=admin"]
    flags += [f"--peer-cert={certificate}", f"--peer-key={key}", f"--peer-ca={authority.certificate}"]
    addresses: list[str] = []
    for number in range(count):
        joining = ["--join", addresses[0]] if addresses else [f"--audit-log={authority.folder / 'audit.log'}"]
        server = ServerProcess(authority.folder / f"server-{number}", "--memory-limit=64MiB", *flags, *joining)
        stack.callback(server.kill)
        addresses.append(server.start())
        for name, value in identity(authority, "admin", addresses[0]).items():
            monkeypatch.setenv(name, value)
    return addresses


def installed(stack: contextlib.ExitStack, company: Company, modules: dict[str, str]) -> Release:
    """Returns a release in a virtual environment of its own. Only the engine and its dependencies are shared."""
    team = next(iter(modules))
    folder = company.folder / team
    venv.create(folder / "venv", symlinks=True)
    (packages,) = folder.glob("venv/lib/*/site-packages")
    (packages / "engine.pth").write_text(f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})")
    for name, source in modules.items():
        (packages / f"{name}.py").write_text(source)
    forker = stack.enter_context(started_forker(str(folder / "venv/bin/python")))
    return Release(stack.enter_context(contextlib.closing(Company(forker, folder, company.address))), folder, team)


@pytest.mark.timeout(400)
@pytest.mark.parametrize("servers", [1, pytest.param(3, marks=pytest.mark.slow)])
def test_teams_need_only_the_rights_of_their_applications(
    forker: "subprocess.Popen[str]", tmp_path: Path, monkeypatch: pytest.MonkeyPatch, servers: int
) -> None:
    """08/E-4220, E-4221, 02/E-4202: with mTLS, and with the deployer and the worker of a team on different servers."""
    authority = Authority(tmp_path / "ca")
    with contextlib.ExitStack() as stack:
        addresses = start_servers(stack, authority, servers, monkeypatch)
        company = stack.enter_context(contextlib.closing(Company(forker, tmp_path, addresses[0])))
        company.environment |= identity(authority, "admin", addresses[0])
        company.lh("principals put admin --admin --overwrite")
        company.lh("principals put anonymous --overwrite")
        deployers = {}
        programs = [{"payments": PAYMENTS}, {"shipping": SHIPPING}, {"orders": ORDERS, "payments": PAYMENTS}]
        for number, modules in enumerate(programs):
            team = next(iter(modules))
            release = installed(stack, company, modules)
            company.lh(f"applications grant {team} --deployer {team}-ci --worker {team}-worker")
            deployers[team] = identity(authority, f"{team}-ci", addresses[number % servers])
            assert release.deploy(**deployers[team]).startswith("KIND"), "it has no warnings"
            company.lh(f"applications close {team}")
            worker = release.work(**identity(authority, f"{team}-worker", addresses[(number + 1) % servers]))
            assert "WARNING" not in worker.text
        for id, cents, result in (
            ("o-1", 2500, "receipt-o-1, post-o-1"),
            ("o-2", 500_000, "declined: the amount is too high"),
        ):
            company.lh(f"runs start checkout --id {id} --var order={id} --var cents={cents} --var country=fr")
            assert json.loads(company.lh(f"runs result {id}")) == result
        assert "Deployed by shipping-ci" in company.lh("workflows get ship")
        newest = json.loads(company.lh("runs list --application orders --limit 1 -o json", **deployers["orders"]))
        assert [(run["id"], run["status"]) for run in newest["runs"]] == [("o-2", "COMPLETED")]
        older = f"runs list --application orders --ids --before={newest['before']}"
        assert company.lh(older, **deployers["orders"]) == "o-1"

        payments = deployers["payments"]
        refusal = company.release(payments=PAYMENTS.replace("number: str", "code: str")).refusal("--check", **payments)
        assert "of checkout in the application orders, used by its future runs: task charge: result.number" in refusal
        check_what_is_forbidden(company, payments)
        company.lh("tasks retry-now charge", **payments)
        company.release(payments=PAYMENTS).roll_out(
            **payments | {"LHC_CODE_KEY": "", "LHC_WORKFLOW_RELEASE": "1"}
        ).stop()
        assert "payments is closed" in company.release(payments=PAYMENTS).refusal(), "the admin has another key"
        changed = PAYMENTS.replace("def settle", "def reconcile").replace("settlement", "nightly")
        assert company.release(payments=changed).deploy("--prune", **payments).count("was deleted") == 2
        company.lh("applications transfer task reconcile --to orders", **payments)
        audited = ("TransferDefinition", '"reconcile"', '"application":"orders"', "payments-ci")
        log = authority.folder / "audit.log"
        eventually(
            lambda: any(all(part in line for part in audited) for line in log.read_text().splitlines()), "it is audited"
        )


def check_what_is_forbidden(company: Company, payments: dict[str, str]) -> None:
    legacy = "\n@task\nasync def legacy() -> None: ..."
    company.release(legacy=legacy).deploy()
    company.lh("schedules create ship '0 3 1 1 *' --id probe --var order=confidential --var country=de")
    assert "adopt the task legacy" in company.release(payments=PAYMENTS + legacy).refusal(**payments)
    assert "lh applications grant shipping" in company.release(shipping=SHIPPING).refusal(**payments)
    for words in (
        "runs get o-1",
        "runs list --application orders",
        "schedules delete probe",
        "tasks pause print-label",
        "tasks retry-now print-label",
        "runs retry-now o-1",
        "applications transfer workflow ship --to payments",
    ):
        assert "permission" in company.lh(words, 1, **payments).lower()
    files = (Path(payments[name]).read_bytes() for name in ("LHC_CA_CERT", "LHC_CLIENT_KEY", "LHC_CLIENT_CERT"))
    with grpc.secure_channel(f"127.0.0.1:{payments['LHC_API_PORT']}", grpc.ssl_channel_credentials(*files)) as channel:
        call = calls_on(channel, DEADLINE_SECONDS)
        listed = str(call("ListSchedules", admin.ListSchedulesRequest(exact=True)))
        assert "probe" in listed
        assert "confidential" not in listed
        for rpc, request in (
            ("GetWfSpecCode", WfSpecId(name="checkout")),
            ("GetWfSpecSource", admin.GetWfSpecSourceRequest(wf_spec_id={"name": "checkout"})),
            ("CountWfRuns", admin.CountWfRunsRequest(by_cause=True)),
            ("ChangeSchedule", admin.ChangeScheduleRequest(id="settlement", target={"wf_spec_name": "ship"})),
        ):
            with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
                call(rpc, request)
