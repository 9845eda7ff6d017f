"""Saves accounts, shown values, a forced change, a hand-over, files, a release and a closed application."""

import io
import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, redirect_stdout
from functools import partial
from pathlib import Path
from types import TracebackType
from unittest import mock

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import ChangeInboxTaskRequest
from littlehorse.client import UserTask
from littlehorse.durable import WorkflowDefinition, deploy
from littlehorse.durable.state import tracebacks
from littlehorse.durable.state.tracebacks import entries_of
from tests.durable.signed_forms.forms import open_form
from tests.durable.signed_forms.staff import Staff
from tests.released.authenticated import program
from tests.released.configured.scenes import functions_of
from tests.released.noted.scenes import serving
from tests.released.saving import Archives, saved_server
from tests.server.security.callers import Callers
from tests.server.security.certificates import Authority
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess

RELEASE = 7
EXPORT = "signatures.json"
"""The file in an archive with the export of signatures, as that release has printed it."""


@contextmanager
def with_staff(start: Callable[..., AbstractContextManager[ServerProcess]]) -> Iterator[tuple[ServerProcess, Staff]]:
    """Calls `start` with the flags of a server that authenticates its callers. The certificates are never saved."""
    with ExitStack() as stack:
        authority = Authority(Path(stack.enter_context(tempfile.TemporaryDirectory())) / "tls")
        certificate, key = authority.issue("server", "server")
        provider = stack.enter_context(Provider())
        flags = "--tls-cert", str(certificate), "--tls-key", str(key), *provider.flags, "--admin", "group:admins"
        server = stack.enter_context(start(*flags, has_key=True))
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setenv("LHC_API_PROTOCOL", "TLS")
        patch.setenv("LHC_CA_CERT", str(authority.certificate))
        patch.setenv("LHC_OAUTH_CLIENT_SECRET", "secret")
        patch.setenv("LHC_OAUTH_ACCESS_TOKEN_URL", f"{provider.url}/token")
        credentials = grpc.ssl_channel_credentials(authority.certificate.read_bytes())
        staff = Staff(provider, stack.enter_context(Callers(server.address, credentials)), patch, stack)
        staff.sign_in("deployer")
        yield server, staff


def deploy_with(price: WorkflowDefinition[..., str], release: int | None) -> None:
    """Deploys the application with one of its two prices."""
    with mock.patch.dict(os.environ, LHC_WORKFLOW_RELEASE=str(release or "")):
        deploy(program.purchase, program.reimburse, price)


def workers(staff: Staff) -> AbstractContextManager[None]:
    """Serves the workflows with forms."""
    staff.sign_in("worker")
    return serving(functions_of(program.purchase, program.reimburse))


def change(staff: Staff, name: str, form: UserTask, request: ChangeInboxTaskRequest) -> None:
    """Acts on a form as a person does in the inbox."""
    request.id.CopyFrom(staff.shown(name, form).task.id)
    staff.call(name, "ChangeInboxTask", request)


def exported(staff: Staff) -> str:
    """Returns the signatures of the purchase as JSON."""
    with io.TextIOWrapper(io.BytesIO(), encoding="utf-8") as output, redirect_stdout(output):
        with pytest.raises(SystemExit, match="0"):
            staff.lh("auditor", "signatures", "export", "purchase", "--output", "json")
        output.seek(0)
        return output.read()


def relative_entries(traceback: TracebackType | None) -> list[tracebacks.Entry]:
    """Drops the folders from a traceback. A run stores its validator's error, which must have no machine's paths."""
    return [(Path(file).name, line, name) for file, line, name in entries_of(traceback)]


def leave_runs(staff: Staff) -> None:
    """Leaves a purchase between its signatures, a form that was handed over, and a form whose answer was refused."""
    client = staff.client("rita")
    purchase = client.workflow(program.purchase, key="purchase")(900, "Acme", "4711", "roof", "A-17", "EUR")
    staff.answer("ann", open_form(purchase, "finance"), program.Approval(True, program.INVOICE))
    open_form(purchase, "legal")
    staff.client("boss").run("purchase").set_variable("euros", 90_000, force=True)

    form = open_form(client.start(program.reimburse, key="handed-over"), "clerks")
    staff.client("ann").user_task(form.id).save("ann", {"euros": 40, "receipt": program.INVOICE})
    change(staff, "ann", form, ChangeInboxTaskRequest(action="HAND_OVER", colleague="bob"))

    refused = client.start(program.reimburse, key="refused")
    staff.answer("cem", open_form(refused, "clerks"), {"euros": 9000, "receipt": program.INVOICE})
    open_form(refused, "clerks")


def write(archive: Path, stops_cleanly: bool) -> None:
    """Writes one archive."""
    with with_staff(partial(saved_server, archive)) as (server, staff):
        deploy_with(program.released_price, RELEASE)
        deploy_with(program.hotfix_price, None)
        assert staff.lh("deployer", "applications", "close", "purchasing") == 0
        with mock.patch.object(tracebacks, "entries_of", relative_entries), workers(staff):
            leave_runs(staff)
        server.data_dir.with_name(EXPORT).write_text(exported(staff))
        if stops_cleanly:
            assert server.terminate() == 0, server.log()


ARCHIVES = Archives(Path(__file__).parent, "0.4.0", write)
