"""Names the records that keep the signatures of a tree, as `ledger.rs` does, and reads the index of signatures."""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse._server.internal.record_pb2 import SignatureLocation
from littlehorse._server.search.run_index import Index, RunIndex, read
from littlehorse._text.run_ids import SIGNATURE_LEDGER_ID, run_name
from littlehorse.model import WfRunId
from littlehorse.shard.scan import FoundEntry, TimeRange


def root_name(id: WfRunId) -> str:
    """Returns the id of the root of a run's tree."""
    return run_name(id).partition("_")[0]


def ledger_id(id: WfRunId) -> WfRunId:
    """Returns the id of the ledger of a run's tree."""
    return WfRunId(id=SIGNATURE_LEDGER_ID, parent_wf_run_id=WfRunId(id=root_name(id)))


def index_prefixes(index: RunIndex, run: WfRunId | None) -> list[bytes]:
    """Returns the prefixes of the signatures of a run's tree, or of all runs."""
    tree = "" if run is None else root_name(run)
    return [index.prefix(Index.SIGNATURE, place, tree) for place in ("form", "kept")]


def location_of(found: FoundEntry) -> SignatureLocation:
    """Returns where the signature of an index entry is stored."""
    return SignatureLocation.FromString(read(found).id)


def run_of_entry(found: FoundEntry) -> str:
    """Returns the name of the run in an index entry of a run, a form or a signature."""
    return found.position.id.decode().partition("/")[0]


def is_in_run(found: FoundEntry, run: WfRunId | None) -> bool:
    """Returns whether an index entry belongs to a run or to one of its descendants. None stands for all runs."""
    return run is None or f"{run_of_entry(found)}_".startswith(f"{run_name(run)}_")


def kept_signatures(index: RunIndex, root: str) -> Iterator[FoundEntry]:
    """Yields the index entries of the signatures that have records of their own in a tree."""
    return index.entries([index.prefix(Index.SIGNATURE, "kept", root)], TimeRange())
