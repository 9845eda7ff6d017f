"""Parses ids of the command line (08/K-3)."""

from __future__ import annotations

from littlehorse._cli.errors import CliError
from littlehorse._text.run_ids import is_run_name, run_id_of
from littlehorse._text.typed_text import trimmed
from littlehorse.model import PrincipalId, QuotaId, TenantId, UserTaskRunId, WfRunId


def parse_wf_run_id(text: str) -> WfRunId:
    """Parses a WfRun id. The id of a child run is joined with `_`, from the root on (08/K-3)."""
    typed = trimmed(text)
    if not is_run_name(typed):
        raise CliError(f"{text!r} is not a run id.")
    return run_id_of(typed)


def id_parts(given: list[str], id_format: str) -> list[str]:
    """Splits an id into its parts. The last part may contain slashes, because names of variables may.

    Raises CliError unless `id_format` has as many parts. Optional parts, as in NAME[/VERSION], do not count.
    """
    count = id_format.count("/") - id_format.count("[/") + 1
    parts = "/".join(given).split("/", count - 1)
    if len(parts) != count:
        raise CliError(f"{'/'.join(given)!r} is not an id of the form {id_format}.", exit_code=2)
    return parts


def id_number(text: str) -> int:
    """Parses a number within an id. Raises CliError for anything else."""
    if not text.isdecimal() or int(text) >= 1 << 31:
        raise CliError(f"{text!r} is not a number.", exit_code=2)
    return int(text)


def parse_quota_id(text: str) -> QuotaId:
    """Parses TENANT, or TENANT/PRINCIPAL for the quota of one principal."""
    tenant, slash, principal = text.partition("/")
    return QuotaId(tenant=TenantId(id=tenant), principal=PrincipalId(id=principal) if slash else None)


def parse_user_task_run_id(given: list[str]) -> UserTaskRunId:
    """Parses the id of a UserTaskRun, whose parts may be separate or joined with `/`."""
    text, guid = id_parts(given, "RUN/GUID")
    return UserTaskRunId(wf_run_id=parse_wf_run_id(text), user_task_guid=guid)
